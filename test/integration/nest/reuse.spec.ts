import { afterEach, describe, expect, it, jest } from '@jest/globals';
import { Controller, Get, Injectable, Logger, Param, Res, UseInterceptors } from '@nestjs/common';
import type { INestApplication, ModuleMetadata, NestInterceptor } from '@nestjs/common';
import { EventEmitter2, EventEmitterModule, OnEvent } from '@nestjs/event-emitter';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import { Test } from '@nestjs/testing';
import { LockManager, LockOptionsError, WithLock } from 'nestjs-fenced-lock';
import { LockingTestingModule, TestLocks } from 'nestjs-fenced-lock/testing';
import { setImmediate, setTimeout } from 'node:timers/promises';
import { delay, Observable, of } from 'rxjs';

let app: INestApplication | undefined;
afterEach(async () => {
  await app?.close();
  app = undefined;
  jest.restoreAllMocks();
});

async function start({ imports = [], ...metadata }: ModuleMetadata): Promise<INestApplication> {
  const module = await Test.createTestingModule({
    imports: [LockingTestingModule.forRoot(), ...imports],
    ...metadata,
  }).compile();
  const created = module.createNestApplication({ logger: false });
  await created.listen(0, '127.0.0.1');
  return (app = created);
}

const missing = (): undefined => undefined;

describe('@WithLock with `reuse`', () => {
  it('passes the instance and the arguments, runs the method once, and logs nothing', async () => {
    @Injectable()
    class TokensService {
      readonly tokens = new Map<string, string>();
      renewals = 0;

      @WithLock('oauth:{0}', {
        reuse(this: TokensService, id: string) {
          return this.tokens.get(id);
        },
      })
      async accessToken(id: string): Promise<string> {
        const token = await setImmediate(`${id} ${++this.renewals}`);
        this.tokens.set(id, token);
        return token;
      }
    }
    const service = (await start({ providers: [TokensService] })).get(TokensService);
    const logs = (['debug', 'warn', 'error'] as const).map((level) => jest.spyOn(Logger.prototype, level));
    const tokens = await Promise.all(Array.from({ length: 200 }, () => service.accessToken('ada')));
    expect([...new Set(tokens), await service.accessToken('bob')]).toEqual(['ada 1', 'bob 2']);
    expect(logs.flatMap(({ mock }) => mock.calls)).toEqual([]);
  });

  it('answers a request with a result that it finds under the lock, and frees the key behind an interceptor', async () => {
    const later: NestInterceptor = { intercept: (_, next) => next.handle().pipe(delay(1)) };
    const reuse = jest.fn((month: string): string | undefined => `saved ${month}`).mockReturnValueOnce(undefined);
    @Controller()
    class ReportsController {
      @Get(':month')
      @UseInterceptors(later)
      @WithLock('report:{0}', { reuse })
      async report(@Param('month') _month: string): Promise<string> {
        return 'new';
      }
    }
    const started = await start({ controllers: [ReportsController] });
    expect(await (await fetch(`${await started.getUrl()}/may`)).text()).toBe('saved may');
    expect(reuse.mock.calls).toEqual([['may'], ['may']]);
    expect(await started.get(LockManager).withLock('report:may', { wait: '10s' }, () => 'free')).toBe('free');
  });

  it('lets a listener wait for longer than twice its ttl', async () => {
    @Injectable()
    class Listener {
      @OnEvent('needed')
      @WithLock('report', { ttl: '100ms', reuse: missing })
      async build(): Promise<string> {
        return 'new';
      }
    }
    const started = await start({ imports: [EventEmitterModule.forRoot()], providers: [Listener] });
    const elsewhere = await started.get(TestLocks).holdElsewhere('report');
    const refused = jest.fn();
    started.get(LockManager).on('busy', refused);
    const results = started.get(EventEmitter2).emitAsync('needed');
    await setTimeout(300);
    await elsewhere.release();
    await results;
    expect(refused).not.toHaveBeenCalled();
  });

  class Job {
    @Cron('0 3 * * *')
    @WithLock('a', { reuse: missing })
    async run(): Promise<void> {}
  }
  @Controller()
  class Download {
    @Get()
    @WithLock('a', { reuse: missing })
    async send(@Res() _response: unknown): Promise<void> {}
  }

  it.each<[string, ModuleMetadata]>([
    ['a scheduled job has no result', { imports: [ScheduleModule.forRoot()], providers: [Job] }],
    ['would reach no client', { controllers: [Download] }],
  ])('fails the start, and says: %s', async (reason, metadata) => {
    await expect(start(metadata)).rejects.toThrow(reason);
  });

  it('is refused on a method that returns an Observable', () => {
    const declare = (): unknown => {
      class Stream {
        // @ts-expect-error `reuse` needs a promise.
        @WithLock('a', { reuse: missing })
        read(): Observable<number> {
          return of(1);
        }
      }
      return Stream;
    };
    expect(declare).toThrow('no Observable');
  });

  it.each<object>([{ once: 'x' }, { mode: 'shared' }, { slots: 2 }, { reuse: 'find' }])(
    'is refused with %j',
    (options) => {
      expect(() => WithLock('a', { reuse: missing, ...options })).toThrow(LockOptionsError);
    },
  );
});

/** Only the compiler checks this class. */
export class Types {
  @WithLock((id: string) => `a:${id}`, { reuse: async (_id: string, size: number) => (size > 0 ? size : null) })
  async fits(_id: string, size: number, _further?: boolean): Promise<number | string> {
    return size;
  }

  // @ts-expect-error The result of `reuse` is no number.
  @WithLock('a', { reuse: () => 'text' })
  async otherResult(): Promise<number> {
    return 1;
  }

  // @ts-expect-error `reuse` takes another argument.
  @WithLock('a', { reuse: (id: number) => id })
  async otherArgument(_id: string): Promise<number> {
    return 1;
  }

  @WithLock('a', JSON.parse('{}'))
  async optionsOfAnyType(): Promise<void> {}

  otherResultOfCallback(locks: LockManager): Promise<unknown> {
    // @ts-expect-error The result of `reuse` is no number.
    return locks.withLock('a', { reuse: () => 'text' }, () => 1);
  }
}
