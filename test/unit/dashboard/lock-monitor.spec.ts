import { afterEach, beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import {
  LockManager,
  LockUnavailableError,
  type LockStore,
  type MemoryStore,
  type StoreObserver,
} from 'nestjs-fenced-lock';
import { LockMonitor } from '../../../lib/dashboard/lock-monitor.js';
import type { JobRow, LockRow } from '../../../lib/dashboard/protocol.js';
import { withMethods, manualLocks, steal } from '../../support/locks/manual-locks.js';
import { PHRASES } from '../../support/phrases.js';
import { FakeResponse } from './fake-response.js';
import { historyOf } from '../../support/locks/job-history.js';

let monitor: LockMonitor;
let logged: string[];
let listings: number;
let health: 'up' | 'down';
let listError: Error | undefined;
let checkError: Error | undefined;
let observer: StoreObserver | undefined;

/** Counts how often the store lists its locks, and fails if a test says so. */
function watched(memory: MemoryStore): LockStore {
  return withMethods(memory, {
    list: (query) => {
      listings++;
      return listError ? Promise.reject(listError) : memory.list(query);
    },
    checkHealth: async () => {
      if (checkError) throw checkError;
      return { status: health, nodes: [{ node: 'a:6379', state: health }] };
    },
    observe: (given) => {
      observer = given;
      return () => undefined;
    },
  });
}

let world: ReturnType<typeof manualLocks>;
let elsewhere: LockManager;

beforeEach(async () => {
  [logged, listings, health, listError, checkError] = [[], 0, 'up', undefined, undefined];
  world = manualLocks(watched);
  elsewhere = new LockManager(world.memory, { name: 'elsewhere' }, world.runtime);
  monitor = new LockMonitor(world.locks, { release: true, log: (message) => logged.push(message) }, world.runtime);
});
afterEach(() => monitor.close());

async function watch(): Promise<FakeResponse> {
  const response = new FakeResponse();
  monitor.addViewer(response.asResponse, 'client');
  await world.runtime.advance(0);
  return response;
}

const keysOf = (update: { changed: LockRow[] }): string[] => update.changed.map(({ key }) => key);

// The first call of `list()` loads this module, which takes longer than the manual clock waits.
beforeAll(() => import('../../../lib/locks/administration.js'));

describe('LockMonitor', () => {
  it('sends all locks at first, and then the changes of each second', async () => {
    await using lock = await elsewhere.acquire('a', { ttl: '30s' });
    const viewer = await watch();
    expect(viewer.updates[0]).toMatchObject({
      server: { manager: 'default', pid: process.pid, release: true },
      full: true,
      changed: [{ key: 'a', token: lock.fencingToken, expiresAt: world.runtime.clock.wall() + 30_000 }],
      truncated: false,
      statistics: { lossCount: 0 },
    });
    await using _ = await elsewhere.acquire('b');
    await lock.release();
    await world.runtime.advance(1000);
    const next = viewer.updates.at(-1);
    expect([keysOf(next), next.removed]).toEqual([['b'], ['a']]);
    expect(next.pastHolds).toEqual([expect.objectContaining({ key: 'a', token: lock.fencingToken, end: 'ended' })]);
    expect(next).not.toHaveProperty('server');
    expect(next).not.toHaveProperty('full');
    expect(next).not.toHaveProperty('statistics');
  });

  it('reads nothing without viewers, and once for all viewers', async () => {
    await world.runtime.advance(10_000);
    expect(listings).toBe(0);
    const viewers = [await watch(), await watch(), await watch()];
    listings = 0;
    await world.runtime.advance(3000);
    expect(listings).toBe(3);
    for (const viewer of viewers) viewer.destroy();
    listings = 0;
    await world.runtime.advance(10_000);
    expect(listings).toBe(0);
    expect(world.runtime.pendingTimers).toBe(0);
  });

  it('sends a later viewer the known locks at once', async () => {
    await using _ = await elsewhere.acquire('a');
    await watch();
    listings = 0;
    const late = new FakeResponse();
    monitor.addViewer(late.asResponse, 'client');
    expect(keysOf(late.updates[0])).toEqual(['a']);
    expect(late.updates[0]).toMatchObject({ full: true, health: { status: 'up' } });
    expect(listings).toBe(0);
  });

  it('reads the locks again after a time without viewers, and keeps the history of this process', async () => {
    (await watch()).destroy();
    await world.runtime.advance(5000);
    const lock = await world.locks.acquire('a');
    await world.runtime.advance(1500);
    await lock.release();
    const viewer = await watch();
    expect(viewer.updates[0]).toMatchObject({
      changed: [],
      pastHolds: [{ key: 'a', token: lock.fencingToken, pid: process.pid, end: 'released' }],
    });
    const [{ from, to }] = viewer.updates[0].pastHolds;
    expect(to - from).toBe(1500);
  });

  it('spends at most a fifth of the time on reading', async () => {
    const viewer = new FakeResponse();
    const list = world.memory.list.bind(world.memory);
    world.memory.list = async (query) => {
      world.runtime.pause(2000);
      return list(query);
    };
    monitor.addViewer(viewer.asResponse, 'client');
    await world.runtime.advance(0);
    listings = 0;
    await world.runtime.advance(7999);
    expect(listings).toBe(0);
    await world.runtime.advance(1);
    expect(listings).toBe(1);
  });

  it('sends an update every three seconds while it waits for the store', async () => {
    const viewer = await watch();
    const { readAt } = viewer.updates[0];
    world.memory.list = () => new Promise(() => undefined);
    await world.runtime.advance(1000);
    viewer.written.length = 0;
    await world.runtime.advance(9000);
    const unchanged = { readAt, changed: [], removed: [] };
    expect(viewer.updates).toMatchObject([unchanged, unchanged, unchanged]);
  });

  it('reports a read error, logs it once, keeps the locks, and tries again', async () => {
    await using _ = await elsewhere.acquire('a', { ttl: '1h' });
    const viewer = await watch();
    listError = new LockUnavailableError('', [{ node: 'a:6379', reason: 'timeout' }]);
    await world.runtime.advance(2000);
    expect(viewer.updates.at(-1)).toMatchObject({
      readError: expect.stringContaining('a:6379: timeout'),
      changed: [],
      removed: [],
    });
    expect(logged).toHaveLength(1);
    listError = undefined;
    await world.runtime.advance(1000);
    expect(viewer.updates.at(-1)).not.toHaveProperty('readError');
    expect(viewer.updates.flatMap(({ removed }) => removed as string[])).toEqual([]);
  });

  it('says when only the jobs cannot be read', async () => {
    world.store.fail('readLogs', 'reject');
    const viewer = await watch();
    await world.runtime.advance(2000);
    expect(viewer.updates.at(-1)).toMatchObject({ jobsError: expect.stringContaining('injected fault') });
    world.store.heal();
    await world.runtime.advance(30_000);
    expect(viewer.updates.at(-1)).not.toHaveProperty('jobsError');
  });

  it('reads again two seconds after a failed read, however long it took', async () => {
    world.memory.list = () => {
      world.runtime.pause(5000);
      throw new LockUnavailableError('', [{ node: 'a:6379', reason: 'timeout' }]);
    };
    monitor.addViewer(new FakeResponse().asResponse, 'client');
    await world.runtime.advance(0);
    listings = 0;
    await world.runtime.advance(1999);
    expect(listings).toBe(0);
    await world.runtime.advance(1);
    expect(listings).toBe(1);
  });

  it('does not show the messages of unknown errors', async () => {
    listError = new Error('redis://user:secret@host refused');
    const viewer = await watch();
    expect(viewer.written.join('')).not.toContain('refused');
    expect(viewer.updates[0]).toMatchObject({ readError: expect.any(String) });
    expect(logged[0]).toContain('redis://host refused');
  });

  it('checks the health of the store every three seconds, and at once when a node fails', async () => {
    const viewer = await watch();
    const statuses = (): string[] => viewer.updates.flatMap((update) => (update.health ? [update.health.status] : []));
    await world.runtime.advance(6000);
    expect(statuses()).toEqual(['up', 'up', 'up']);
    health = 'down';
    await world.runtime.advance(1000);
    expect(statuses()).toEqual(['up', 'up', 'up']);
    observer!.nodeDown('a:6379', 'timeout');
    await world.runtime.advance(0);
    expect(statuses()).toEqual(['up', 'up', 'up', 'down']);
  });

  it('sends the scheduled jobs of all instances, and again only when they have changed', async () => {
    const at = world.runtime.clock.wall();
    const run = { token: 1, key: '', pod: 'pod', pid: 7, startedAt: at, scheduledAt: at };
    const event = { at, schedule: '* * * * *', nextAt: at + 60_000, overdueAt: at + 120_000, run };
    const history = historyOf(world.locks);
    void history.record('Jobs.report', 'running', event);
    void history.record('Jobs.report', 'done', event);
    await world.runtime.advance(50_000);
    const viewer = await watch();
    const sent = (): JobRow[] => viewer.updates.flatMap((update) => (update.jobs as JobRow[] | undefined) ?? []);
    await world.runtime.advance(1000);
    const runs = [{ result: 'done', scheduledAt: at, startedAt: at, pod: 'pod', pid: 7 }];
    const job = {
      name: 'Jobs.report',
      schedule: '* * * * *',
      nextAt: at + 60_000,
      lastSuccess: at,
      runs,
      missed: [],
      canRun: true,
    };
    expect(sent()).toEqual([job]);
    await world.runtime.advance(11_000);
    // The run was due 2 s ago, and can still start.
    expect(viewer.updates.at(-1)!.jobsLateBefore).toBeLessThan(job.nextAt);
    await world.runtime.advance(69_000);
    expect(viewer.updates.at(-1)!.jobsLateBefore).toBeGreaterThan(job.nextAt);
    const incomplete = {
      result: 'missed',
      isUnattended: true,
      scheduledAt: at + 60_000,
      reason: expect.stringContaining(PHRASES.missed),
    };
    const missed = [{ result: 'missed', scheduledAt: at + 60_000 }];
    const overdue = expect.stringContaining(`${PHRASES.noSuccess} since`);
    const notDone = [expect.objectContaining({ first: at + 60_000, count: 1, result: 'missed' })];
    const summary = expect.stringContaining('was missed');
    const unattended = { ...job, missed, incomplete, notDone, summary };
    expect(sent()).toEqual([job, unattended, { ...unattended, overdue }]);
  });

  it('continues if the health check fails', async () => {
    checkError = new Error('no such thing');
    const viewer = await watch();
    await world.runtime.advance(4000);
    expect(viewer.updates.length).toBeGreaterThan(3);
    expect(logged).toContainEqual(expect.stringContaining('no such thing'));
  });

  it('reports the lost locks of this process', async () => {
    const viewer = await watch();
    await world.locks.acquire('a', { ttl: '9s' });
    await steal(world.memory, 'a');
    await world.runtime.advance(5000);
    const losses = viewer.updates.flatMap((update) => update.statistics?.losses ?? []);
    expect(losses.at(-1)).toMatchObject({ key: 'a', reason: 'taken' });
    expect(viewer.updates.flatMap(({ pastHolds }) => pastHolds as object[])).toContainEqual(
      expect.objectContaining({ key: 'a', end: 'lost', reason: 'taken' }),
    );
  });

  it('releases a lock, and adds a forced release to the history', async () => {
    const viewer = await watch();
    const held = await elsewhere.acquire('a', { ttl: '9s' });
    await world.runtime.advance(1000);
    const [{ holderId }] = viewer.updates.flatMap(({ changed }) => changed as LockRow[]) as [LockRow];
    await expect(monitor.release({ key: 'a', holderId }, '10.0.0.7')).resolves.toBe('released');
    expect(world.warnings).toEqual([
      expect.stringContaining(`${PHRASES.forcedRelease}, by the dashboard, for 10.0.0.7.`),
    ]);
    await world.runtime.advance(10);
    expect(viewer.updates.at(-1)).toMatchObject({ removed: ['a'], pastHolds: [{ key: 'a', end: 'forced' }] });
    await world.runtime.advance(9000);
    expect(held.held).toBe(false);
  });

  it('releases nothing if the lock has another owner by now, or is free', async () => {
    const viewer = await watch();
    const first = await elsewhere.acquire('a');
    await world.runtime.advance(1000);
    const [{ holderId }] = viewer.updates.flatMap(({ changed }) => changed as LockRow[]) as [LockRow];
    await first.release();
    await using second = await elsewhere.acquire('a');
    await expect(monitor.release({ key: 'a', holderId })).resolves.toBe('moved');
    await expect(elsewhere.isLocked('a')).resolves.toBe(true);
    await second.release();
    await expect(monitor.release({ key: 'a', holderId })).resolves.toBe('free');
    await expect(monitor.release({ key: 'a', holderId: undefined })).resolves.toBe('free');
  });

  it.each([
    ['keeps the lock of an owner that gets it during the release', 'moved', true],
    ['finds the key free if its owner releases it during the release', 'free', false],
  ])('%s', async (_, outcome, isTakenAgain) => {
    const first = await elsewhere.acquire('a');
    const inspect = world.memory.inspect.bind(world.memory);
    world.memory.inspect = async (key) => {
      const state = await inspect(key);
      world.memory.inspect = inspect;
      await first.release();
      if (isTakenAgain) await elsewhere.acquire('a');
      return state;
    };
    await expect(monitor.release({ key: 'a', holderId: undefined })).resolves.toBe(outcome);
    await expect(elsewhere.isLocked('a')).resolves.toBe(isTakenAgain);
  });

  it('ends its streams and stops reading when it closes', async () => {
    const viewer = await watch();
    expect(monitor.isOpen).toBe(true);
    monitor.close();
    expect([viewer.writableEnded, monitor.isOpen]).toEqual([true, false]);
    await world.runtime.advance(10_000);
    expect(world.runtime.pendingTimers).toBe(0);
    await world.locks.shutdown();
  });
});
