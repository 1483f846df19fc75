import { expect, it } from '@jest/globals';
import { LockManager, MemoryStore, StaleTokenError } from 'nestjs-fenced-lock';
import { ManualRuntime } from 'nestjs-fenced-lock/testing';

/** A number in a database. Without a token, the methods use no guard. */
export interface Counter {
  read(token?: number): Promise<number>;
  write(value: number, token?: number): Promise<unknown>;
}

/** Defines the tests that each library must pass. `create` returns a counter at 0 that has no claim. */
export function testPausedHolder(create: () => Promise<Counter>): void {
  it.each(['before', 'after'] as const)(
    'refuses a paused holder that wakes up %s the next one writes',
    async (when) => {
      expect(await incrementTwice(await create(), when, true)).toEqual({ confirmed: 1, total: 1 });
    },
  );

  it.each(['before', 'after'] as const)('loses an update without the guard (%s)', async (when) => {
    expect(await incrementTwice(await create(), when, false)).toEqual({ confirmed: 2, total: 1 });
  });
}

async function incrementTwice(counter: Counter, wakesUp: 'before' | 'after', isGuarded: boolean): Promise<object> {
  const clock = new ManualRuntime();
  const store = new MemoryStore(clock);
  let confirmed = 0;
  const lockAndRead = async (): Promise<() => Promise<unknown>> => {
    const lock = await new LockManager(store, {}, clock).acquire('counter', { ttl: '5s', autoRenew: false });
    const token = isGuarded ? lock.fencingToken : undefined;
    const value = await counter.read(token);
    return () => counter.write(value + 1, token).then(() => confirmed++);
  };
  const pausedWrite = await lockAndRead();
  await clock.advance(6000);
  const nextWrite = await lockAndRead();
  if (wakesUp === 'after') await nextWrite();
  await pausedWrite().catch((error: unknown) => expect(error).toBeInstanceOf(StaleTokenError));
  if (wakesUp === 'before') await nextWrite();
  return { confirmed, total: await counter.read() };
}
