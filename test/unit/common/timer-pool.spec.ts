import { afterEach, describe, expect, it, jest } from '@jest/globals';
import { AsyncLocalStorage } from 'node:async_hooks';
import { setTimeout as sleep } from 'node:timers/promises';
import { systemRuntime } from '../../../lib/common/runtime.js';
import { TimerPool } from '../../../lib/common/timer-pool.js';

function setUp() {
  const created: NodeJS.Timeout[] = [];
  const create = (callback: () => void, delayMs: number) => {
    const timeout = setTimeout(callback, delayMs);
    created.push(timeout);
    return timeout;
  };
  const clear = jest.fn((timeout: NodeJS.Timeout) => clearTimeout(timeout));
  return { created, clear, pool: new TimerPool(create, clear), cancelled: jest.fn() };
}

afterEach(() => void jest.useRealTimers());

describe('A cancelled timer', () => {
  it('serves the next caller, whose delay starts anew', async () => {
    const { pool, created, cancelled } = setUp();
    pool.start(cancelled, 20, true)();
    const order: string[] = [];
    setTimeout(() => order.push('started earlier'), 20);
    await new Promise<void>((resolve) => pool.start(resolve, 20, true));
    expect([created.length, order, cancelled.mock.calls]).toEqual([1, ['started earlier'], []]);
  });

  it('keeps the process alive only while a caller asks for that, and ignores earlier callers', () => {
    const { pool, created, cancelled } = setUp();
    const cancelFirst = pool.start(cancelled, 20, true);
    cancelFirst();
    expect(created[0]!.hasRef()).toBe(false);
    const cancelSecond = pool.start(cancelled, 20, true);
    cancelFirst();
    expect(created[0]!.hasRef()).toBe(true);
    cancelSecond();
    pool.start(cancelled, 20, false);
    expect(created.map((timeout) => timeout.hasRef())).toEqual([false]);
  });

  it('is dropped when it is due, or when many are idle', async () => {
    const { pool, created, clear, cancelled } = setUp();
    for (const cancel of Array.from({ length: 200 }, () => pool.start(cancelled, 1, true))) cancel();
    expect(clear).toHaveBeenCalledTimes(192);
    await sleep(1);
    pool.start(cancelled, 1, true)();
    expect([created.length, cancelled.mock.calls]).toEqual([201, []]);
  });

  it('is not kept if it is fake', () => {
    jest.useFakeTimers();
    const { pool, cancelled } = setUp();
    pool.start(cancelled, 20, true)();
    expect(jest.getTimerCount()).toBe(0);
  });

  it('is not used while fake timers are installed, and works after them', async () => {
    const { timers } = systemRuntime;
    const fired = jest.fn();
    timers.start(fired, 20)();
    jest.useFakeTimers();
    timers.start(fired, 20);
    jest.advanceTimersByTime(20);
    timers.start(fired, 20)();
    expect([fired.mock.calls.length, jest.getTimerCount()]).toEqual([1, 0]);
    jest.useRealTimers();
    await new Promise<void>((resolve) => timers.start(resolve, 20, true));
  });

  it('has the async context of none of its callers', async () => {
    const { timers } = systemRuntime;
    const request = new AsyncLocalStorage<string>();
    request.run('first', () => timers.start(() => undefined, 7)());
    const seen = new Promise((resolve) =>
      request.run('second', () => timers.start(() => resolve(request.getStore()), 7, true)),
    );
    expect(await seen).toBeUndefined();
    request.disable();
  });
});
