import { beforeAll, describe, expect, it } from '@jest/globals';
import { LockBusyError, LockUnavailableError } from '../../../../lib/common/errors.js';
import { MOST_WAITING_CALLS } from '../../../../lib/locks/acquiring/wait-limit.js';
import type { LockOptions } from '../../../../lib/locks/lock.options.js';
import type { LockStore } from '../../../../lib/stores/lock-store.js';
import { manualLocks, watch, withMethods } from '../../../support/locks/manual-locks.js';

const LIMIT = `${MOST_WAITING_CALLS} calls of this process already wait for locks`;

/** The first word of a key says how the store answers. */
function createWorld() {
  const world = manualLocks((memory) => {
    const acquire: LockStore['acquire'] = async (key, ...args) => {
      if (key.startsWith('busy')) return { acquired: false };
      if (key.startsWith('down')) throw new Error('no route');
      if (key.startsWith('overloaded'))
        throw new LockUnavailableError(key, [{ node: 'postgres', reason: 'too busy', backlogMs: 4000 }]);
      return memory.acquire(key, ...args);
    };
    return withMethods(memory, { acquire });
  });
  const start = (key: string, options: LockOptions = {}) =>
    watch(world.locks.withLock(key, { wait: '10m', ...options }, () => 'done'));
  const outcomeOf = async (key: string, options?: LockOptions) => {
    const call = start(key, options);
    await world.runtime.advance(0);
    return call.outcome;
  };
  return { ...world, start, outcomeOf };
}

async function fill({ start, runtime }: ReturnType<typeof createWorld>, count: number): Promise<void> {
  start('down:0');
  start('busy:slots', { slots: 2 });
  for (let index = 2; index < count; index++) start(`busy:${index % 100}`);
  await runtime.advance(0);
}

describe('At the limit of waiting calls', () => {
  const world = createWorld();
  beforeAll(() => fill(world, MOST_WAITING_CALLS));

  it.each<[string, LockOptions]>([
    ['busy:0', {}],
    ['busy:new', {}],
    ['busy:slots', { slots: 2 }],
    ['busy:new slots', { slots: 2 }],
  ])('a call for %s is refused at once', async (key, options) => {
    const outcome = await world.outcomeOf(key, options);
    expect(outcome).toEqual({ error: expect.any(LockBusyError) });
    expect(outcome).toHaveProperty('error.fullMessage', expect.stringContaining(LIMIT));
  });

  it.each(['down:0', 'down:new'])('the error for %s says that the store is unavailable', async (key) => {
    const outcome = await world.outcomeOf(key);
    expect(outcome).toEqual({ error: expect.any(LockUnavailableError) });
    expect(outcome).toHaveProperty('error.fullMessage', expect.stringMatching(`no route.*${LIMIT}`));
  });

  it('a call still gets a free key', async () => {
    expect(await world.outcomeOf('free')).toEqual({ value: 'done' });
  });

  it('a call still waits for an overloaded connection', async () => {
    expect(await world.outcomeOf('overloaded')).toBe('pending');
  });
});

describe('The limit of waiting calls', () => {
  it.each<LockOptions>([{}, { slots: 2 }])('has room again when a call with %o has ended', async (options) => {
    const world = createWorld();
    await fill(world, MOST_WAITING_CALLS - 1);
    const controller = new AbortController();
    expect(await world.outcomeOf('busy:last', { ...options, signal: controller.signal })).toBe('pending');
    expect(await world.outcomeOf('busy:0')).toHaveProperty('error');
    controller.abort();
    expect(await world.outcomeOf('busy:0')).toBe('pending');
  });

  it('is raised by a higher `maxWaiting`', async () => {
    const world = createWorld();
    await fill(world, MOST_WAITING_CALLS);
    expect(await world.outcomeOf('busy:0', { maxWaiting: MOST_WAITING_CALLS + 1 })).toBe('pending');
    expect(await world.outcomeOf('busy:0', { maxWaiting: MOST_WAITING_CALLS + 1 })).toHaveProperty('error');
  });
});
