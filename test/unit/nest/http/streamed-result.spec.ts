import { afterEach, describe, expect, it } from '@jest/globals';
import { Get, StreamableFile } from '@nestjs/common';
import { WithLock } from 'nestjs-fenced-lock';
import { PassThrough } from 'node:stream';
import * as rx from 'rxjs';
import { letServerReact } from '../../../integration/nest/intercepted-route.js';
import { closeApplications, startRoutes } from '../../../integration/nest/route-application.js';

afterEach(closeApplications);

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
});
