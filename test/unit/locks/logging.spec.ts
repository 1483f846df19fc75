import { describe, expect, it } from '@jest/globals';
import { inspect } from 'node:util';
import type { Lock } from '../../../lib/locks/lock.js';
import { LockManager } from '../../../lib/manager/lock-manager.js';
import { manualLocks, steal } from '../../support/locks/manual-locks.js';

/** A manager that also holds the key `other`, and has the values that an application gets for the key `own`. */
function setUp() {
  const { locks, runtime, memory } = manualLocks();
  const caught = (promise: Promise<unknown>) => promise.catch((error: unknown) => error);
  const values = {
    'a lock': () => locks.acquire('own'),
    'a slot': () => locks.acquire('own', { slots: 2 }),
    'a re-entered lock': () => locks.withLock('own', () => locks.acquire('own', { reentrant: true })),
    'the lock of a leader': () =>
      new Promise((onLeadershipAcquired) => void locks.elect('own', { onLeadershipAcquired })),
    'an election': () => locks.elect('own', { onLeadershipAcquired: () => undefined }),
    'a LockBusyError': () => locks.acquire('own').then(() => caught(locks.acquire('own'))),
    'a LockLostError': () => caught(locks.withLock('own', () => steal(memory, 'own').then(() => locks))),
    'a LockReentryError': () => caught(locks.withLock('own', () => locks.acquire('own'))),
    'a LockShutdownError': () => (void locks.shutdown(), caught(locks.acquire('own'))),
  };
  return { locks, runtime, values };
}

/** As JSON, as `console.log` prints it, and field by field, as pino does for its first argument. */
function logLines(value: unknown): string[] {
  const { message } = value as { message?: string };
  return [
    JSON.stringify({ value, message }),
    inspect(value, { depth: null }),
    JSON.stringify({ ...(value as object) }),
  ];
}

describe('The log line', () => {
  const { values } = setUp();

  it.each(Object.keys(values) as (keyof typeof values)[])('of %s is short, and has no other key', async (name) => {
    const { locks, values } = setUp();
    await locks.acquire('other:1');
    const [json, printed, fields] = logLines(await values[name]());
    expect([json, printed]).toEqual([expect.stringContaining('own'), expect.stringContaining('own')]);
    expect(`${json} ${printed} ${fields}`).not.toContain('other:1');
    expect(Math.max(json!.length, fields!.length)).toBeLessThan(1200);
  });

  it('of a manager has only its name', async () => {
    const { locks } = setUp();
    await locks.acquire('other:1');
    expect([JSON.stringify(locks), inspect(locks)]).toEqual(['{"name":"default"}', "{ name: 'default' }"]);
  });

  it('of a lock has its token and its state', async () => {
    const lock = await setUp().locks.acquire(['b', 'a']);
    const summary = { key: 'a', keys: ['a', 'b'], mode: 'exclusive', fencingToken: lock.fencingToken };
    expect(JSON.parse(JSON.stringify(lock))).toEqual({ ...summary, held: true });
    await lock.release();
    expect(JSON.parse(JSON.stringify(lock))).toEqual({ ...summary, held: false });
  });

  it('of a lock is no check by the work, which a shutdown would answer with the loss of the lock', async () => {
    const { locks, runtime } = setUp();
    const lock: Lock = await locks.acquire('own');
    void locks.shutdown(10_000);
    await runtime.advance(9500);
    logLines(lock);
    expect([lock.loss, lock.held]).toEqual([undefined, false]);
  });
});

it('A log that throws stops neither a timer nor a shutdown', async () => {
  const { memory, runtime } = manualLocks();
  let attempts = 0;
  const write = (): never => {
    throw new Error(`write ${++attempts} after end`);
  };
  const locks = new LockManager(memory, { log: { warn: write, info: write } }, runtime);
  await locks.acquire('never released');
  await Promise.all([locks.shutdown(1000), runtime.advance(2000)]);
  expect(attempts).toBeGreaterThan(1);
});
