import { afterEach, beforeEach, describe, expect, it, jest } from '@jest/globals';
import { Logger } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { DistributedLockModule, LockManager, LockShutdownError, MemoryStore, type Lock } from 'nestjs-fenced-lock';
import { lockManagerToken } from '../../../../lib/nest/decorators/inject-lock-manager.decorator.js';
import { watch } from '../../../support/locks/manual-locks.js';

let [infos, warnings]: [string[], string[]] = [[], []];

beforeEach(() => {
  [infos, warnings] = [[], []];
  jest.spyOn(Logger.prototype, 'log').mockImplementation((message) => void infos.push(String(message)));
  jest.spyOn(Logger.prototype, 'warn').mockImplementation((message) => void warnings.push(String(message)));
  jest.useFakeTimers({ doNotFake: ['nextTick', 'queueMicrotask', 'setImmediate'] });
});

afterEach(async () => {
  // The pause before the warning also has a real timer, which would fire in a later test.
  await jest.advanceTimersByTimeAsync(2000);
  jest.useRealTimers();
  jest.restoreAllMocks();
});

/** Brings an application with two managers to the last step, in which a call of `locks` still holds the key `running`. */
async function enterLastStep(signal: string | undefined) {
  let resumeWork: (step: () => unknown) => void;
  let waiting: ReturnType<typeof watch>;
  class Consumer {
    async onApplicationShutdown(): Promise<void> {
      await new Promise<void>((hasLock) => {
        watch(
          locks.withLock('running', async () => {
            const step = await new Promise<() => unknown>((resolve) => ((resumeWork = resolve), hasLock()));
            await step();
          }),
        );
      });
      waiting = watch(locks.acquire('running', { wait: '1m' }));
    }
  }
  const imports = [{}, { name: 'idle' }].map((name) =>
    DistributedLockModule.forRoot({ store: new MemoryStore(), ...name }),
  );
  const app = await (await Test.createTestingModule({ imports, providers: [Consumer] }).compile()).init();
  const [locks, idle] = [app.get(LockManager), app.get<LockManager>(lockManagerToken('idle'))];
  const closed = app.close(signal);
  await jest.advanceTimersByTimeAsync(10);
  const finish = async (lastStep: () => unknown = () => undefined): Promise<void> => {
    resumeWork(lastStep);
    await Promise.all([closed, jest.advanceTimersByTimeAsync(10)]);
  };
  return { locks, idle, finish, waiting: waiting! };
}

describe('A call in the last step of a shutdown', () => {
  it('gets no error before the process exits after a signal, also if it was waiting or its manager is idle', async () => {
    const { locks, idle, waiting, finish } = await enterLastStep('SIGTERM');
    const calls = [waiting, watch(locks.withLock('new', async () => undefined)), watch(idle.acquire('other'))];
    await jest.advanceTimersByTimeAsync(3000);
    await finish();
    expect(calls.map(({ outcome }) => outcome)).toEqual(['pending', 'pending', 'pending']);
    expect(warnings).toEqual([]);
    expect(infos.at(-1)).toMatch(/3 locks \("running", "new", "other"\) came too late/);
  });

  it('fails if the process lives on, which one warning says', async () => {
    const { locks, waiting, finish } = await enterLastStep('SIGTERM');
    await finish();
    await jest.advanceTimersByTimeAsync(1000);
    expect(waiting.outcome).toEqual({ error: expect.any(LockShutdownError) });
    await expect(locks.acquire('later')).rejects.toThrow(LockShutdownError);
    expect(warnings).toEqual([expect.stringMatching(/process still runs.*PID 1/)]);
  });

  it('fails at once if running work awaits it under a lock of another manager', async () => {
    const { idle, finish } = await enterLastStep('SIGTERM');
    let error: unknown;
    await finish(() => idle.acquire('inner').catch((reason: unknown) => (error = reason)));
    expect(error).toBeInstanceOf(LockShutdownError);
  });

  it('fails after a second if its caller may hold a lock from `acquire`, so that it can release that lock', async () => {
    const { locks, finish } = await enterLastStep('SIGTERM');
    const steps: string[] = [];
    const acquireTwo = async (first: Lock): Promise<void> => {
      await locks.acquire('second').catch(() => steps.push('refused'));
      await first.release();
    };
    let first: Lock | undefined;
    const finished = finish(async () => (first = await locks.acquire('first')));
    await jest.advanceTimersByTimeAsync(10);
    void acquireTwo(first!);
    await jest.advanceTimersByTimeAsync(900);
    expect(steps).toEqual([]);
    await jest.advanceTimersByTimeAsync(200);
    await finished;
    expect([steps, warnings]).toEqual([['refused'], []]);
  });

  it('fails at once without a signal', async () => {
    const { locks, waiting, finish } = await enterLastStep(undefined);
    expect(waiting.outcome).toEqual({ error: expect.any(LockShutdownError) });
    await expect(locks.acquire('new')).rejects.toThrow(LockShutdownError);
    await finish();
    expect(warnings).toEqual([]);
  });
});

describe('A call whose wait the shutdown ends', () => {
  /** Another manager holds the keys `busy` and `standby`. The application waits for `standby` since its startup. */
  async function start(options: { shutdownTimeout?: string } = {}) {
    const store = new MemoryStore();
    const elsewhere = new LockManager(store);
    await elsewhere.acquire(['busy', 'standby'], { ttl: '10s', autoRenew: false });
    class Standby {
      onModuleInit(): void {
        watch(app.get(LockManager).acquire('standby', { wait: '1h' }));
      }
    }
    const imports = [DistributedLockModule.forRoot({ store, ...options })];
    const app = await Test.createTestingModule({ imports, providers: [Standby] }).compile();
    await app.init();
    return { app, locks: app.get(LockManager) };
  }

  const lateCalls = (): string[] => infos.filter((line) => line.includes('have not run'));

  it.each(['SIGTERM', undefined])('is named in one line with the signal %s, unless it is a standby', async (signal) => {
    const { app, locks } = await start();
    const calls = [1, 2].map(() => watch(locks.withLock('busy', { wait: '1m' }, async () => undefined)));
    await jest.advanceTimersByTimeAsync(10);

    await Promise.all([app.close(signal), jest.advanceTimersByTimeAsync(7000)]);

    expect(calls.map(({ outcome }) => outcome)).toEqual(Array(2).fill({ error: expect.any(LockShutdownError) }));
    expect(lateCalls()).toEqual([
      'Calls for lock "busy" came too late in the shutdown or were still waiting for their key, and have not run. ' +
        'If no broker delivers such work again, stop its source in `onModuleDestroy`, and set `shutdownTimeout` well above `wait`.',
    ]);
  });

  it('runs instead with a longer `shutdownTimeout`', async () => {
    const { app, locks } = await start({ shutdownTimeout: '30s' });
    const call = watch(locks.withLock('busy', { wait: '20s' }, async () => 'done'));
    await jest.advanceTimersByTimeAsync(10);

    await Promise.all([app.close(), jest.advanceTimersByTimeAsync(30_000)]);

    expect(call.outcome).toEqual({ value: 'done' });
    expect(lateCalls()).toEqual([]);
  });
});
