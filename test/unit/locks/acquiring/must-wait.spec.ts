import { describe, expect, it, jest } from '@jest/globals';
import { MOST_SPLIT_VOTES } from '../../../../lib/locks/acquiring/acquirer.js';
import { Waiter } from '../../../../lib/locks/acquiring/waiter.js';
import { withSettings, type LockOptions } from '../../../../lib/locks/lock.options.js';
import { manualLocks } from '../../../support/locks/manual-locks.js';

const SHARED = { mode: 'shared' } as const;

function setUp() {
  const { runtime, memory, store, locks } = manualLocks();
  const waiting = new Set<string>();
  const ask = (name: string, options: LockOptions = {}): void => {
    const onMustWait = (): void => void waiting.add(name);
    locks.acquire('a', withSettings({ wait: '1m', ...options }, { onMustWait })).catch(() => undefined);
  };
  return { runtime, memory, store, waiting, ask };
}

describe('A call must wait', () => {
  it('behind an exclusive call, even if it is a reader and a reader is first', () => {
    const { store, waiting, ask } = setUp();
    store.fail('acquire', 'hang');
    ask('first reader', SHARED);
    ask('second reader', SHARED);
    ask('writer');
    ask('late reader', SHARED);
    expect([...waiting]).toEqual(['writer', 'late reader']);
  });

  it('behind a reader that is refused, or was refused before', async () => {
    const { runtime, memory, waiting, ask } = setUp();
    await memory.acquire('a', 'other', 30_000);
    ask('first', SHARED);
    ask('second', SHARED);
    await runtime.advance(1);
    ask('third', SHARED);
    expect([...waiting]).toEqual(['first', 'second', 'third']);
  });

  it.each([
    [MOST_SPLIT_VOTES, []],
    [MOST_SPLIT_VOTES + 1, ['call']],
  ])('only after more split votes than a call without `wait` survives (%d)', async (splitVotes, expected) => {
    const { runtime, memory, waiting, ask } = setUp();
    const acquire = memory.acquire.bind(memory);
    let attempts = 0;
    memory.acquire = async (...args) =>
      ++attempts <= splitVotes ? { acquired: false, splitVote: true } : acquire(...args);
    ask('call');
    await runtime.advance(10_000);
    expect([attempts, [...waiting]]).toEqual([splitVotes + 1, expected]);
  });

  it('for a slot only if all slots are taken', async () => {
    const { runtime, waiting, ask } = setUp();
    for (const name of ['first', 'second', 'third', 'fourth']) ask(name, { slots: 2 });
    await runtime.advance(1);
    expect([...waiting]).toEqual(['third', 'fourth']);
  });

  it('if the store grants its key, but cannot tell whether its work is done', async () => {
    const { runtime, store, waiting, ask } = setUp();
    store.fail('isDone', 'reject');
    ask('call', { once: 'work', rememberFor: '1d' });
    await runtime.advance(1);
    expect([...waiting]).toEqual(['call']);
  });
});

describe('Readers that arrive together, and give up one by one', () => {
  /** Counts how often a queue looks at one of its calls, or reports that it must wait. */
  async function stepsForEachReader(readers: number): Promise<number> {
    const { runtime, memory, locks } = manualLocks();
    await memory.acquire('a', 'writer', 600_000);
    const isReader = jest.spyOn(Waiter.prototype, 'isReader', 'get');
    const onMustWait = jest.fn();
    const controllers = Array.from({ length: readers }, () => new AbortController());
    for (const { signal } of controllers) {
      locks.acquire('a', withSettings({ ...SHARED, wait: '1m', signal }, { onMustWait })).catch(() => undefined);
    }
    for (const controller of controllers) {
      await runtime.advance(0);
      controller.abort();
    }
    const steps = isReader.mock.calls.length + onMustWait.mock.calls.length;
    isReader.mockRestore();
    return steps / readers;
  }

  it('each cost the same, however many they are', async () => {
    const few = await stepsForEachReader(20);
    expect(await stepsForEachReader(400)).toBeLessThan(1.1 * few);
  });
});
