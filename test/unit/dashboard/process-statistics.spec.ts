import { beforeEach, describe, expect, it } from '@jest/globals';
import type { LockManager } from 'nestjs-fenced-lock';
import { HoldHistory } from '../../../lib/dashboard/lock-table.js';
import { ProcessStatistics, recordLockEvents } from '../../../lib/dashboard/process-statistics.js';
import { manualLocks, steal } from '../../support/locks/manual-locks.js';

const START = 1_000_000_000;

describe('ProcessStatistics', () => {
  it('counts grants by waiting time', () => {
    const statistics = new ProcessStatistics();
    for (const ms of [0, 1, 1.5, 2999, 3000, 3001, 30_000, 30_001]) statistics.recordWait(ms);
    expect(statistics.snapshot(START).waitHistogram).toEqual([2, 1, 0, 0, 0, 0, 0, 2, 1, 1, 1]);
  });

  it('counts the calls of the last ten minutes in intervals of ten seconds', () => {
    const statistics = new ProcessStatistics();
    statistics.count('busy', { label: 'a' }, START);
    statistics.count('waiting', { label: 'a' }, START + 9_999);
    statistics.count('granted', { label: 'a' }, START + 10_000);
    const { intervals } = statistics.snapshot(START + 10_000);
    expect(intervals).toHaveLength(60);
    expect(intervals.slice(-2)).toEqual([
      { from: START, ms: 10_000, granted: 0, waiting: 1, busy: 1, unavailable: 0 },
      { from: START + 10_000, ms: 10_000, granted: 1, waiting: 0, busy: 0, unavailable: 0 },
    ]);
    const later = statistics.snapshot(START + 605_000).intervals;
    expect(later.map(({ busy }) => busy).reduce((a, b) => a + b)).toBe(0);
    expect(later[0]).toMatchObject({ from: START + 10_000, granted: 1 });
  });

  it('has a new version after a call, and in each new interval', () => {
    const statistics = new ProcessStatistics();
    const first = statistics.versionAt(START);
    expect(statistics.versionAt(START + 5000)).toBe(first);
    expect(statistics.versionAt(START + 10_000)).not.toBe(first);
    statistics.count('granted', { label: 'a' }, START);
    expect(statistics.versionAt(START)).not.toBe(first);
  });

  it('sorts labels by contention', () => {
    const statistics = new ProcessStatistics();
    for (let i = 0; i < 5; i++) statistics.count('granted', { label: 'idle' }, START);
    statistics.count('busy', { label: 'contended' }, START);
    statistics.count('unavailable', { label: undefined }, START);
    expect(statistics.snapshot(START).labels.map(({ label }) => label)).toEqual(['contended', 'idle', '(no label)']);
  });

  it('keeps a limited number of labels, losses and intervals', () => {
    const statistics = new ProcessStatistics();
    for (let i = 0; i < 10_000; i++) {
      statistics.count('busy', { label: `label:${i}` }, START + i * 10_000);
      statistics.recordLoss({ at: START + i, key: `key:${i}`, token: i, heldMs: 1, reason: 'taken' });
    }
    const { labels, losses, lossCount, intervals } = statistics.snapshot(START + 10_000 * 10_000);
    expect([labels.length, losses.length, lossCount, intervals.length]).toEqual([10, 50, 10_000, 60]);
    expect(labels[0]).toMatchObject({ label: 'others', busy: 9_900 });
    expect(losses.at(-1)).toMatchObject({ key: 'key:9999' });
  });
});

let world: ReturnType<typeof manualLocks>;
let statistics: ProcessStatistics;
let history: HoldHistory;
let changes: number;
let stop: () => void;

beforeEach(() => {
  world = manualLocks();
  statistics = new ProcessStatistics();
  history = new HoldHistory();
  changes = 0;
  const { clock } = world.runtime;
  const holder = { pod: 'me', pid: 7 };
  stop = recordLockEvents(world.locks, { statistics, history, clock, holder, onStoreChange: () => changes++ });
});

const now = () => statistics.snapshot(world.runtime.clock.wall());

describe('recordLockEvents', () => {
  it('counts calls by label and outcome', async () => {
    const lock = await world.locks.acquire('a', { label: 'report' });
    await world.locks.tryAcquire('a', { label: 'report' });
    const waiting = world.locks.acquire('a', { wait: '10s', label: 'report' });
    await world.runtime.advance(2000);
    await lock.release();
    await world.runtime.advance(0);
    await (await waiting).release();
    expect(now().labels).toEqual([{ label: 'report', granted: 2, waiting: 1, busy: 1, unavailable: 0 }]);
    expect(
      now()
        .waitHistogram.map((count, index) => count && index)
        .filter((index) => index > 0),
    ).toEqual([7]);
  });

  it('adds each key of a released lock to the history', async () => {
    const startedAt = world.runtime.clock.wall();
    const lock = await world.locks.acquire(['a', 'b']);
    await world.runtime.advance(500);
    await lock.release();
    const hold = { pod: 'me', pid: 7, token: lock.fencingToken, from: startedAt, to: startedAt + 500, end: 'released' };
    expect(history.since(0)).toEqual([
      { key: 'a', ...hold },
      { key: 'b', ...hold },
    ]);
  });

  it('records lost locks with the reason', async () => {
    await world.locks.acquire('a', { ttl: '9s' });
    await steal(world.memory, 'a');
    await world.runtime.advance(3000);
    expect(now()).toMatchObject({ lossCount: 1, losses: [{ key: 'a', reason: 'taken', heldMs: 3000 }] });
    expect(history.since(0)).toMatchObject([{ key: 'a', end: 'lost', reason: 'taken' }]);
    expect(changes).toBe(1);
  });

  it('removes all listeners when it is stopped', async () => {
    const events: string[] = [];
    const locks: Pick<LockManager, 'on'> = {
      on: (name) => {
        events.push(name);
        return () => void events.splice(events.indexOf(name), 1);
      },
    };
    const end = recordLockEvents(locks, {
      statistics,
      history,
      clock: world.runtime.clock,
      holder: { pod: '', pid: 1 },
      onStoreChange: () => undefined,
    });
    expect(events).toHaveLength(9);
    end();
    expect(events).toEqual([]);
    stop();
    await (await world.locks.acquire('a')).release();
    expect(history.since(0)).toEqual([]);
  });
});
