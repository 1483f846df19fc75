import { describe, expect, it } from '@jest/globals';
import { LockShutdownError, LockUnavailableError } from '../../../../lib/common/errors.js';
import { pause } from '../../../../lib/common/promises.js';
import type { LockOptions } from '../../../../lib/locks/lock.options.js';
import type { LockStore } from '../../../../lib/stores/lock-store.js';
import { manualLocks, watch, withMethods } from '../../../support/locks/manual-locks.js';

const ROUND_TRIP_MS = 2;
const PROBES_PER_SECOND = 10;

/** A store in which each key starts out as `down`. A `silent` key never gets an answer. */
function outage() {
  const server = {
    stateOf: (_key: string): 'up' | 'down' | 'silent' => 'down',
    requests: [] as string[],
    unanswered: 0,
    mostUnanswered: 0,
  };
  const world = manualLocks((memory) => {
    const acquire: LockStore['acquire'] = async (key, ...args) => {
      const state = server.stateOf(key);
      server.requests.push(key);
      if (state === 'down') throw new Error('down');
      if (state === 'silent') return new Promise(() => undefined);
      server.mostUnanswered = Math.max(server.mostUnanswered, ++server.unanswered);
      await pause(world.runtime, ROUND_TRIP_MS);
      server.unanswered--;
      return memory.acquire(key, ...args);
    };
    return withMethods(memory, { acquire });
  });
  const { locks, runtime } = world;
  const call = (key: string, options: LockOptions = {}) =>
    watch(locks.withLock(key, { wait: '10m', ...options }, () => 'done'));

  /** Starts a call for each of `count` keys, and returns when all have met the outage. */
  async function park(count: number, options?: LockOptions, prefix = 'key') {
    const calls = Array.from({ length: count }, (_, index) => call(`${prefix}:${index}`, options));
    await runtime.advance(2000);
    return calls;
  }

  async function requestsWithin(ms: number): Promise<string[]> {
    server.requests = [];
    await runtime.advance(ms);
    return server.requests;
  }

  return { ...world, server, call, park, requestsWithin };
}

const countPending = (calls: readonly { outcome: unknown }[]): number =>
  calls.filter(({ outcome }) => outcome === 'pending').length;

describe('In an outage, waiting calls', () => {
  it.each<[string, LockOptions]>([
    ['keys', {}],
    ['semaphores', { slots: 3 }],
  ])('share one probe for all %s, and take turns', async (_, options) => {
    const { park, requestsWithin } = outage();
    await park(300, options);
    const requests = await requestsWithin(10_000);
    expect(requests).toHaveLength(10 * PROBES_PER_SECOND);
    expect(new Set(requests).size).toBe(requests.length);
  });

  it('keep the last answer for a key that does not ask', async () => {
    const { locks, park, requestsWithin } = outage();
    await park(300);
    const requests = await requestsWithin(1000);
    const idle = Array.from({ length: 300 }, (_, index) => `key:${index}`).find((key) => !requests.includes(key))!;
    expect(locks.context.waiters.lastFailureOf(idle)?.kind).toBe('unavailable');
  });

  it('all return, with few requests at a time', async () => {
    const { server, runtime, park } = outage();
    const calls = await park(2000);
    server.stateOf = () => 'up';
    await runtime.advance(300);
    expect(countPending(calls)).toBe(0);
    expect(server.mostUnanswered).toBeLessThanOrEqual(65);
  });

  it('return although earlier probes never get an answer', async () => {
    const { server, runtime, park, requestsWithin } = outage();
    const calls = await park(300);
    server.stateOf = () => 'silent';
    expect(await requestsWithin(10_000)).toHaveLength(100);
    server.stateOf = () => 'up';
    await runtime.advance(200);
    expect(countPending(calls)).toBe(100);
    await runtime.advance(32_000);
    expect(countPending(calls)).toBe(0);
  });

  it('return if the call of the probe gives up before its answer', async () => {
    const { server, runtime, park } = outage();
    const controller = new AbortController();
    await park(1, { signal: controller.signal }, 'leaving');
    const calls = await park(100);
    server.stateOf = (key) => (key.startsWith('leaving') ? 'up' : 'down');
    while (server.unanswered === 0) await runtime.advance(1);
    controller.abort();
    server.stateOf = () => 'up';
    await runtime.advance(50);
    // The latest probes are still in their own pause.
    expect(countPending(calls)).toBeLessThanOrEqual(PROBES_PER_SECOND);
  });

  it('fail on time with a short `wait`', async () => {
    const { runtime, park, call } = outage();
    await park(300);
    const short = call('short', { wait: '1s' });
    await runtime.advance(999);
    expect(short.outcome).toBe('pending');
    await runtime.advance(1);
    expect(short.outcome).toEqual({ error: expect.any(LockUnavailableError) });
  });

  it('end with a shutdown, and leave no timer', async () => {
    const { locks, runtime, park, requestsWithin } = outage();
    const calls = await park(50);
    void locks.shutdown();
    expect(await requestsWithin(0)).toEqual([]);
    for (const { outcome } of calls) expect(outcome).toEqual({ error: expect.any(LockShutdownError) });
    expect(runtime.pendingTimers).toBe(0);
  });

  it('ask at once, but without a burst, when another store decides', async () => {
    const { locks, server, runtime, park } = outage();
    const calls = await park(300);
    server.stateOf = () => 'up';
    locks.context.waiters.wakeAll();
    await runtime.advance(20);
    expect(countPending(calls)).toBe(0);
    expect(server.mostUnanswered).toBeLessThanOrEqual(65);
  });
});

describe('While only some keys are unavailable', () => {
  it.each(['down', 'silent'] as const)('the others return, also if most keys stay %s', async (state) => {
    const { server, runtime, park } = outage();
    const calls = await park(1000);
    server.stateOf = (key) => (key.endsWith('0') ? 'up' : state);
    await runtime.advance(5000);
    expect(countPending(calls)).toBe(900);
  });

  it('a key that has failed once does not wait for its turn', async () => {
    const { server, runtime, park, call } = outage();
    await park(300);
    const other = call('other');
    server.stateOf = (key) => (key === 'other' ? 'up' : 'down');
    await runtime.advance(60);
    expect(other.outcome).toEqual({ value: 'done' });
  });

  it.each([0, '1s'] as const)('a lock with `wait: %p` lets the waiting calls ask', async (wait) => {
    const { server, runtime, park, call } = outage();
    await park(300);
    const [last] = await park(1, {}, 'up');
    server.stateOf = (key) => (key.startsWith('up') ? 'up' : 'down');
    call('up:other', { wait });
    await runtime.advance(50);
    expect(last!.outcome).toEqual({ value: 'done' });
  });

  it('answers for other keys cause a limited number of requests', async () => {
    const { server, runtime, park, call } = outage();
    await park(1000);
    server.stateOf = (key) => (key === 'up' ? 'up' : 'down');
    server.requests = [];
    for (let count = 0; count < 99; count++) {
      call('up');
      await runtime.advance(100);
    }
    expect(server.requests.length).toBeLessThan(2500);
  });
});
