import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import type { LockManager } from '../../../lib/index.js';
import { eventually } from '../../support/eventually.js';
import { START_LIMIT_MS } from '../../support/servers/kubernetes-server.js';
import { createCleanup, createInterval, createJobs, Mailer, startInstance } from './application.js';
import { at, restoreClock, setClock } from './clock.js';
import { readDump, type Dump, type Entry } from './dump-file.js';
import { jobsAfterMigration, jobsOfDump, newNameOfHourly, owedRuns, summarize, timeOf } from './expected-jobs.js';
import { contentsOf, FORMATS, STORE_NAMES, type Contents, type StoreName } from './formats.js';
import { api, startStore, type Store } from './stores.js';

const STALE = { code: 'STALE_TOKEN' };
const stores = new Map<StoreName, Store>();

// An instance for each store listens to the process.
process.setMaxListeners(0);

beforeAll(async () => {
  await Promise.all(STORE_NAMES.map(async (name) => stores.set(name, await startStore(name))));
}, START_LIMIT_MS);

afterAll(async () => {
  restoreClock();
  await Promise.all([...stores.values()].map((store) => store.stop()));
});

const valueOf = (entries: readonly Entry[], key: string) => entries.find(({ redis }) => redis === key)!['value'];

/** Uses the store in a process that has no job. */
async function asOperator(store: Store, use: (locks: LockManager) => Promise<void>): Promise<void> {
  const instance = await startInstance(store);
  await use(instance.locks).finally(() => instance.close());
}

/** Runs an instance that has the jobs until `check` passes for an operator, and returns the runs that it has started. */
async function runJobs(store: Store, contents: Contents, check: (locks: LockManager, runs: string[]) => Promise<void>) {
  const runs: string[] = [];
  const work = async (call: string, time?: Date): Promise<unknown> =>
    runs.push(time ? `${call} ${timeOf(time)}` : call);
  const instance = await startInstance(store, createJobs(contents, work, newNameOfHourly(contents)));
  const patience = { timeoutMs: 30_000, everyMs: 200 };
  await asOperator(store, (locks) => eventually(() => check(locks, runs), patience)).finally(() => instance.close());
  return runs.sort();
}

async function expectRisingToken(locks: LockManager, lastToken: number): Promise<void> {
  expect(await locks.withLock('account', async (lock) => lock.fencingToken)).toBeGreaterThan(lastToken);
  // A token is a time in µs, so the clock alone would have given a lower one.
  expect(Date.now() * 1000).toBeLessThan(lastToken);
}

async function expectGuardedWrites({ redis, pool }: Store): Promise<void> {
  if (redis) {
    await expect(api.fencedSet(redis, 'price', { value: 'stale', token: 19 })).rejects.toMatchObject(STALE);
    expect(await api.fencedGet(redis, 'price', { token: 20 })).toBe('9.90');
  }
  if (pool) {
    const write = (token: number) => api.fencedTransaction(pool, { resource: 'account', token }, async () => 'written');
    await expect(write(19)).rejects.toMatchObject(STALE);
    expect(await write(20)).toBe('written');
  }
}

async function expectTicket(locks: LockManager, ticket: string): Promise<void> {
  expect(await locks.tryAcquire('export')).toBeNull();
  await using lock = await locks.resume(ticket);
  expect(lock.key).toBe('export');
  await expect(locks.resume(ticket)).rejects.toThrow(api.LockTicketError);
}

async function expectMarkers(locks: LockManager, { hasLoop }: Contents): Promise<void> {
  const run = (keys: string | string[], once: string) =>
    locks.withLock(keys, { once, rememberFor: '1d' }, async () => 'ran');
  expect([await run('import', 'january'), await run(['from', 'to'], 'payment')]).toEqual([undefined, undefined]);
  const atFour = (job: string): string => `${job}.run at ${at('04:00').toISOString()}`;
  const markers = [
    ['import', 'january', true],
    ['import', 'february', false],
    ['hourly', atFour('Hourly'), true],
    ['tenant:a', atFour('Loop'), true],
    ['tenant:c', atFour('Loop'), hasLoop],
  ] as const;
  for (const [key, work, isDone] of markers)
    expect([key, work, await locks.isDone(key, work)]).toEqual([key, work, isDone]);
}

async function expectJobs(locks: LockManager, contents: Contents, expected: object): Promise<void> {
  const jobs = await locks.jobs();
  expect(summarize(jobs, contents)).toEqual(expected);
  // A format without outcomes may have forgotten times that are not done, but no completed one may count as such.
  // The calls of `LongKeys` lack their keys, so they would pass for whole runs.
  for (const { name, runs, notDone = [] } of jobs.filter((job) => job.name !== 'LongKeys.run')) {
    const completed = runs.filter(({ result, key }) => result === 'done' && !key).map((run) => run.scheduledAt!);
    const wrong = notDone.filter(({ first, last }) => completed.some((time) => time >= first && time <= last));
    expect([name, wrong]).toEqual([name, []]);
  }
}

/** A retry repeats the calls that have failed, and no others. */
async function expectRetries(store: Store, contents: Contents): Promise<void> {
  const repeated = {
    'Failed.run': ['Failed 04:00'],
    ...(contents.hasRecords && { 'Loop.run': ['Loop b'] }),
    // Its key is still kept. Only a marker shows that this is the `minHold` of the job itself, which a retry passes.
    ...(contents.hasClaims && { 'Held.run': ['Held 04:00'] }),
    ...(contents.hasLongLoop && { 'LongLoop.run': [1, 2, 3, 4, 5].map((shard) => `LongLoop ${shard}`) }),
  };
  await asOperator(store, async (locks) => {
    for (const name of Object.keys(repeated)) expect(await locks.retryJob(name)).toBe(true);
  });
  const expected = Object.values(repeated).flat().sort();
  const started = await runJobs(store, contents, async (locks, calls) => {
    // A loop has no problem from the start of its retry on, also before its first call.
    expect(calls.toSorted()).toEqual(expected);
    const jobs = await locks.jobs();
    for (const name of Object.keys(repeated)) {
      const { runs, incomplete } = jobs.find((job) => job.name === name)!;
      expect([name, runs[0]!.result]).toEqual([name, 'done']);
      // Nothing names the sixth failed call, so a person has to resolve it.
      if (name === 'LongLoop.run') expect(incomplete).toMatchObject({ result: 'failed', resolveOnly: true });
      else expect(incomplete).toBeUndefined();
    }
  });
  expect(started).toEqual(expected);
}

/** An instance with a `quarantine` grants no lock if it misses the marker, and replaces an origin that it can't read. */
async function expectKnownServer(store: Store, dump: Dump): Promise<void> {
  const instance = await startInstance({ ...store, options: () => ({ ...store.options(), quarantine: '10m' }) });
  try {
    expect(await instance.locks.withLock('new', async () => 'ran')).toBe('ran');
    // A fallback grants the lock during a quarantine too.
    expect((await instance.locks.health()).nodes.filter(({ state }) => state !== 'up')).toEqual([]);
  } finally {
    await instance.close();
  }
  const saved = await store.save();
  expect(valueOf(saved, 'lock:marker')).toBe(valueOf(dump.entries, 'lock:marker'));
  // A roll call puts a zero before the origin.
  expect(valueOf(saved, 'lock:origin')).toBe(valueOf(dump.entries, 'lock:origin').replace(/^0?/, '0'));
}

/** The instances of the dump still count, and none of them is taken for a release without a roll call. */
async function expectRoster(store: Store, dump: Dump): Promise<void> {
  const { entries, origin, wasOpen } = valueOf(dump.entries, 'lock:roster').$json;
  expect(valueOf(dump.entries, 'lock:origin')).toBe(`0${origin}`);
  const instances = Object.entries<number>(entries).filter(([, untilMs]) => untilMs > Number(at('04:11')));
  expect(instances).not.toEqual([]);
  await asOperator(store, async (locks) => {
    await locks.withLock('new', async () => undefined);
    const roster = valueOf(await store.save(), 'lock:roster').$json;
    expect(roster).toMatchObject({ origin, wasOpen, entries: Object.fromEntries(instances) });
    expect(Object.keys(roster.entries).filter((id) => !(id in entries))).toHaveLength(1);
    expect(roster.hasOldRelease).toBeFalsy();
  });
}

/** Only the owner says that a forced release must free the other spelling too, and only the ticket names that key. */
async function expectSpellings(locks: LockManager, { encodedTicket }: Dump, store: StoreName): Promise<void> {
  const areLocked = (name: string) =>
    Promise.all([`${name}:a%3Ab:c`, `${name}:a:b:c`].map(async (key) => (await locks.inspect(key)).locked));
  expect(await areLocked('report')).toEqual([true, true]);
  // With a fallback, the key of a stopped instance has another owner on PostgreSQL, which lacks that flag.
  if (store !== 'fallback') {
    await locks.forceRelease('report:a%3Ab:c');
    expect(await areLocked('report')).toEqual([false, false]);
  }
  if (!encodedTicket) return;
  expect(await areLocked('upload')).toEqual([true, true]);
  await (await locks.resume(encodedTicket)).release();
  expect(await areLocked('upload')).toEqual([false, false]);
}

/** The history still has the error of `GivenUp`, so no report would show that its copy is gone. */
async function expectKeptErrorAndDoubts(locks: LockManager): Promise<void> {
  const { attention } = (await locks.scheduledJobs.read()).find(({ status }) => status.name === 'GivenUp.run')!;
  const error = { time: Number(at('01:00')), message: 'The work has failed. (cause: TypeError E42)' };
  expect(attention.keptErrors).toContainEqual(expect.objectContaining(error));
  for (const name of ['Doubted.run', 'RetryDoubted.run'])
    await expect(locks.retryJob(name, { at: at('04:00'), ifIncomplete: true })).rejects.toThrow('it is unknown');
}

/** A marker keeps an interval from running again, and another one keeps `a%3Ab` from counting as `a:b`. */
async function expectIntervalAndSpelling(store: Store): Promise<void> {
  const runs: string[] = [];
  const names = ['Spaced', 'NewInterval'];
  const intervals = names.map((name) => createInterval(name, async (call) => runs.push(call)));
  const instance = await startInstance(store, [...intervals, Mailer]);
  try {
    for (const name of names) await instance.fireInterval(name);
    expect(runs).toEqual(['NewInterval']);
    const mailer = instance.get(Mailer);
    expect([await mailer.send('a%3Ab'), await mailer.send('a:b')]).toEqual([undefined, 'ran']);
  } finally {
    await instance.close();
  }
}

/** Returns the calls of the next run of `Cleanup`, which now also takes a key that nobody has claimed. */
async function runCleanup(store: Store): Promise<string[]> {
  const calls: string[] = [];
  const instance = await startInstance(store, [createCleanup(['files', 'new'], async (call) => calls.push(call))]);
  await eventually(() => expect(calls).toHaveLength(2), { timeoutMs: 30_000 }).finally(() => instance.close());
  return calls;
}

describe.each(FORMATS)('A dump of the format %s', (format) => {
  const names = STORE_NAMES.filter((name) => contentsOf(format, name).exists);

  describe('with clocks that were set back by a minute', () => {
    beforeAll(() => setClock(at('04:09')));

    it.concurrent.each(names)('keeps its fences and its ticket on %s', async (name) => {
      const [store, dump] = [stores.get(name)!, readDump(format, name)];
      await store.load(dump.entries);
      if (contentsOf(format, name).hasRoster) await expectRoster(store, dump);
      if (contentsOf(format, name).hasOrigin) await expectKnownServer(store, dump);
      await expectGuardedWrites(store);
      await asOperator(store, async (locks) => {
        await expectRisingToken(locks, dump.token);
        if (contentsOf(format, name).hasTicket) await expectTicket(locks, dump.ticket!);
        if (contentsOf(format, name).hasSpellings) await expectSpellings(locks, dump, name);
      });
    });
  });

  describe('40 minutes after its last write', () => {
    beforeAll(() => setClock(at('04:50')));

    it.concurrent.each(names)('is whole before and after the migration on %s', async (name) => {
      const [store, dump, contents] = [stores.get(name)!, readDump(format, name), contentsOf(format, name)];
      const expectData = async (locks: LockManager, jobs: object): Promise<void> => {
        expect(await locks.tryAcquire('digest')).toBeNull();
        if (!contents.hasJobs) return;
        await expectMarkers(locks, contents);
        await expectJobs(locks, contents, jobs);
        if (contents.hasKeptErrors) await expectKeptErrorAndDoubts(locks);
      };
      await store.load(dump.entries);
      await asOperator(store, (locks) => expectData(locks, jobsOfDump(contents)));
      if (!contents.hasJobs) return;

      const migrated = jobsAfterMigration(contents);
      const started = await runJobs(store, contents, (locks) => expectJobs(locks, contents, migrated));
      expect(started).toEqual(owedRuns(contents));
      await asOperator(store, async (locks) => {
        await expectData(locks, migrated);
        if (contents.hasTicket) await expectTicket(locks, dump.ticket!);
      });
      await expectRetries(store, contents);
      if (contents.hasClaims) await expectIntervalAndSpelling(store);
    });
  });

  if (names.some((name) => contentsOf(format, name).hasClaims)) {
    // One test for all stores, because Jest runs only five at once, and 04:00 comes for all of them together.
    it('keeps the claim of a job without a lock of its own, for an instance whose clock is behind', async () => {
      setClock(at('03:59'));
      await Promise.all(names.map((name) => stores.get(name)!.load(readDump(format, name).entries)));
      setClock(at('03:59:50'));
      const calls = await Promise.all(names.map(async (name) => [name, await runCleanup(stores.get(name)!)]));
      expect(calls).toEqual(names.map((name) => [name, ['Cleanup files LockBusyError', 'Cleanup new']]));
    });
  }
});
