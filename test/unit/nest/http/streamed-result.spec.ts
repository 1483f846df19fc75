import { afterEach, describe, expect, it, jest } from '@jest/globals';
import { Get, StreamableFile } from '@nestjs/common';
import { WithLock } from 'nestjs-fenced-lock';
import { PassThrough } from 'node:stream';
import * as rx from 'rxjs';
import { letServerReact } from '../../../integration/nest/intercepted-route.js';
import {
  answerOf,
  closeApplications,
  decorate,
  startRoutes,
  type Decorator,
} from '../../../integration/nest/route-application.js';

afterEach(closeApplications);

it('A route sends its file although a spy has hidden its decorators in an earlier test', async () => {
  class Files {
    @Get()
    @WithLock('file')
    async download(): Promise<unknown> {
      return new StreamableFile(Buffer.from('rows'));
    }
  }
  const spy = jest.spyOn(Files.prototype, 'download');
  await expect(new Files().download()).rejects.toThrow('its instance has no lock manager');
  spy.mockRestore();
  const { url } = await startRoutes(Files);
  expect(await (await fetch(url)).text()).toBe('rows');
});

describe('A route that resolves with an Observable', () => {
  it('keeps its key while it sends the file that this emits', async () => {
    const file = new PassThrough();
    class Orders {
      @Get()
      @WithLock('order')
      async download(): Promise<unknown> {
        file.write('first row');
        return rx.of(new StreamableFile(file));
      }
    }
    const { url, locks } = await startRoutes(Orders);
    const response = await fetch(url);
    await letServerReact();
    const isLocked = await locks.isLocked('order');
    file.end();
    expect([await response.text(), isLocked]).toEqual(['first row', true]);
  });

  it('keeps its key while a decorator above the lock subscribes again', async () => {
    const Retry: Decorator = (_, __, descriptor) => {
      const method = descriptor.value;
      descriptor.value = async function (this: unknown, ...args: unknown[]) {
        const values: rx.Observable<unknown> = await method.apply(this, args);
        return values.pipe(rx.retry(1));
      };
    };
    const wasLocked: boolean[] = [];
    class Orders {
      async pay(): Promise<unknown> {
        return rx.defer(async () => {
          wasLocked.push(await locks.isLocked('order'));
          if (wasLocked.length === 1) throw new Error('Declined.');
          return 'paid';
        });
      }
    }
    decorate(Orders, 'pay', [Get(), Retry, WithLock('order')]);
    const { url, locks } = await startRoutes(Orders);
    expect([await answerOf(url), wasLocked]).toEqual(['200 paid', [true, true]]);
  });
});
