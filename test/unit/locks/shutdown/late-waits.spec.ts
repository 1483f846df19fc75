import { describe, expect, it, jest } from '@jest/globals';
import { LockShutdownError } from '../../../../lib/common/errors.js';
import { pause } from '../../../../lib/common/promises.js';
import type { Lock } from '../../../../lib/locks/lock.js';
import { runInUnit, type Unit } from '../../../../lib/locks/units/unit.js';
import { manualLocks, watch } from '../../../support/locks/manual-locks.js';

const DONE = { value: 'done' };
const REFUSED = { error: expect.any(LockShutdownError) };

function setUp() {
  const { runtime, memory, locks } = manualLocks();
  const work = (ms: number) => () => pause(runtime, ms).then(() => 'done');
  const call = (unit: Unit, callback: (lock: Lock) => Promise<unknown>, key = 'report') =>
    watch(runInUnit(unit, () => locks.withLock(key, { wait: '10m' }, callback)));
  async function begin(): Promise<void> {
    await runtime.advance(1);
    void locks.context.shutdown.begin(7000);
  }
  return { runtime, memory, locks, shutdown: locks.context.shutdown, work, call, begin };
}

describe.each(['client', 'application'] as const)('After the timeout, a waiting call that a %s awaits', (awaitedBy) => {
  const open = () => ({ isOpen: true, awaitedBy });

  it('gets its turn behind other such calls of this process', async () => {
    const { runtime, work, call, begin } = setUp();
    const calls = Array.from({ length: 6 }, () => call(open(), work(4000)));
    await begin();
    await runtime.advance(25_000);
    expect(calls.map(({ outcome }) => outcome)).toEqual(Array(6).fill(DONE));
  });

  it('gets its turn inside of another lock', async () => {
    const { runtime, locks, work, call, begin } = setUp();
    const renewToken = () => locks.withLock('token', { wait: '1m' }, work(5000));
    const job = call(open(), () => Promise.all([renewToken(), renewToken(), renewToken()]));
    await begin();
    await runtime.advance(17_000);
    expect(job.outcome).toEqual({ value: ['done', 'done', 'done'] });
  });

  it('is refused at once if another instance has the key', async () => {
    const { runtime, memory, work, call, begin } = setUp();
    await memory.acquire('report', 'another instance', 60_000);
    const waiting = call(open(), work(1));
    await begin();
    await runtime.advance(6000);
    expect(waiting.outcome).toEqual(REFUSED);
  });

  it('is refused as soon as another instance has got the key', async () => {
    const { runtime, memory, work, call, begin } = setUp();
    const [, , waiting] = [call(open(), work(4500)), call(open(), work(4500)), call(open(), work(1))];
    await begin();
    await runtime.advance(8900);
    expect(waiting.outcome).toBe('pending');
    jest.spyOn(memory, 'acquire').mockResolvedValue({ acquired: false });
    await runtime.advance(1000);
    expect(waiting.outcome).toEqual(REFUSED);
  });

  it('is refused when the shutdown no longer waits for the holder', async () => {
    const { runtime, work, call, begin } = setUp();
    const holder = open();
    const [, , waiting] = [call(open(), work(4000)), call(holder, work(60_000)), call(open(), work(1))];
    await begin();
    await runtime.advance(8000);
    expect(waiting.outcome).toBe('pending');
    holder.isOpen = false;
    await runtime.advance(250);
    expect(waiting.outcome).toEqual(REFUSED);
  });

  it('is refused when the holder has had its whole time, because that may be waiting for a hook', async () => {
    const { runtime, shutdown, work, call, begin } = setUp();
    const [, , waiting] = [call(open(), work(4000)), call(open(), work(60_000)), call(open(), work(1))];
    await begin();
    await runtime.advance(7000);
    const lateCalls = watch(shutdown.finishLateCalls());
    await runtime.advance(2900);
    expect([waiting.outcome, lateCalls.outcome]).toEqual(['pending', 'pending']);
    await runtime.advance(500);
    expect([waiting.outcome, lateCalls.outcome]).toEqual([REFUSED, { value: undefined }]);
  });

  it('is refused if it has begun so late that the hooks do not wait for it', async () => {
    const { runtime, shutdown, work, call, begin } = setUp();
    await begin();
    await runtime.advance(2000);
    const calls = Array.from({ length: 3 }, () => call(open(), work(4000)));
    await runtime.advance(5000);
    await shutdown.finishLateCalls();
    await runtime.advance(10_000);
    expect(calls.map(({ outcome }) => outcome)).toEqual([DONE, DONE, REFUSED]);
  });

  it.each([
    [3200, 1000, 7400],
    [4000, 1000, 9000],
    [4000, 60_000, 14_000],
  ])('delays the hooks after work of %i ms and a rest of %i ms until %i ms', async (workMs, restMs, untilMs) => {
    const { runtime, shutdown, work, call, begin } = setUp();
    const last = open();
    for (const unit of [open(), open(), last]) call(unit, work(unit === last ? 0 : workMs));
    void pause(runtime, 2 * workMs + restMs).then(() => (last.isOpen = false));
    await begin();
    await runtime.advance(7000);
    const lateCalls = watch(shutdown.finishLateCalls());
    await runtime.advance(untilMs - 7100);
    expect(lateCalls.outcome).toBe('pending');
    await runtime.advance(400);
    expect(lateCalls.outcome).toEqual({ value: undefined });
  });

  it('is refused with an explicit `shutdownTimeout`', async () => {
    const { runtime, shutdown, work, call, begin } = setUp();
    shutdown.interruptRequests();
    const [, , waiting] = [call(open(), work(4500)), call(open(), work(4500)), call(open(), work(1))];
    await begin();
    await runtime.advance(6000);
    expect(waiting.outcome).toEqual(REFUSED);
  });

  it('has the whole time from its grant on, and is then asked to stop unless a client waits', async () => {
    const { runtime, work, call, begin } = setUp();
    let signal: AbortSignal | undefined;
    call(open(), work(4500));
    call(open(), work(4500));
    call(open(), (lock) => ((signal = lock.signal), work(60_000)()));
    await begin();
    await runtime.advance(14_000);
    expect(signal!.aborted).toBe(false);
    await runtime.advance(2000);
    expect(signal!.aborted).toBe(awaitedBy === 'application');
  });
});

it('After the timeout, a waiting call that nobody awaits is refused, also behind a request', async () => {
  const { runtime, work, call, begin } = setUp();
  for (const ms of [4500, 4500]) call({ isOpen: true, awaitedBy: 'client' }, work(ms));
  const waiting = call({ isOpen: true }, work(1));
  await begin();
  await runtime.advance(6000);
  expect(waiting.outcome).toEqual(REFUSED);
});
