import { beforeEach, describe, expect, it, jest } from '@jest/globals';
import { Cron } from '@nestjs/schedule';
import {
  MemoryStore,
  type JobStatus,
  type LockManager,
  type LockStore,
  type WithLockDecoratorOptions,
} from '../../../lib/index.js';
import { ArchivingStore } from '../../support/locks/archiving-store.js';
import { DUE, jobClass, MONTHLY, pass, setUpApplications, sleep, UTC } from '../../support/locks/job-application.js';
import { PHRASES } from '../../support/phrases.js';
import { DIRECTIONS, VERSIONS, type VersionName } from './versions.js';

const world = setUpApplications();
const JOB = 'Billing.bill';
const EACH_MINUTE = '* * * * *';
const MINUTE_MS = 60_000;
/** Longer than the time for which an instance expects that a deploy may be undone. */
const AFTER_DEPLOY_MS = 17 * MINUTE_MS;
const ALL_TIMES = { catchUp: { within: '1d', times: 'all' } } as const;

interface Job {
  readonly name?: string;
  readonly cronName?: string;
  readonly schedule?: string;
  readonly options?: WithLockDecoratorOptions;
}

let store: LockStore;
/** The minute of each run's scheduled time, counted from `DUE`. With a loop, also the tenant. */
let started: (number | string)[];
let failing: (number | string)[];
/** How often the cron job of a loop was called. */
let ticks = 0;

const at = (minute: number): Date => new Date(Number(DUE) + minute * MINUTE_MS);
const minuteOf = (time: Date): number => (Number(time) - Number(DUE)) / MINUTE_MS;
const upTo = (last: number): number[] => Array.from({ length: last + 1 }, (_, minute) => minute);
const operator = (name: VersionName): LockManager => new VERSIONS[name].LockManager(store);

async function work(run: number | string): Promise<void> {
  started.push(run);
  await sleep(5000);
  if (failing.includes(run)) throw new RangeError();
}

function startJob(version: VersionName, job: Job = {}): ReturnType<typeof world.start> {
  const { name = JOB, cronName, schedule = EACH_MINUTE, options = { catchUp: '1h' } } = job;
  const { WithLock, ScheduledTime, DistributedLockModule: module } = VERSIONS[version];
  const decorators = [Cron(schedule, { ...UTC, ...(cronName && { name: cronName }) }), WithLock('billing', options)];
  const Billing = jobClass(name, decorators, (time) => work(minuteOf(time)), [ScheduledTime()]);
  return world.start(Billing, { module, store });
}

/** Starts a cron job that calls a method with `oncePerTick` for the tenants a and b, and catches its errors. */
async function startLoop(version: VersionName, { schedule = EACH_MINUTE }: Job = {}): ReturnType<typeof world.start> {
  const { WithLock, DistributedLockModule: module } = VERSIONS[version];
  const lock = WithLock('tenant:{0}', { oncePerTick: true, catchUp: '1h' });
  const Billing = jobClass(JOB, [lock], work);
  const Tasks = jobClass('Tasks.tick', [Cron(schedule, UTC)], async () => {
    ticks++;
    const billing = instance.app.get(Billing);
    for (const tenant of ['a', 'b']) await billing.bill(tenant).catch(() => undefined);
  });
  const instance = await world.start([Billing, Tasks], { module, store });
  return instance;
}

/** Returns the status of the job, after checking that both versions read the same one. */
async function status(): Promise<JobStatus> {
  const [old, current] = [await operator('old').jobs(), await operator('new').jobs()];
  expect(current).toEqual(old);
  expect(current).toHaveLength(1);
  return current[0]!;
}

async function expectNothingOpen(): Promise<void> {
  const { incomplete, notDone, givenUp, retrying, missed, overdue } = await status();
  expect({ incomplete, notDone, givenUp, retrying, missed, overdue }).toEqual({ missed: [], overdue: false });
}

// Redis and PostgreSQL have an archive, and the other stores have none.
describe.each([ArchivingStore, MemoryStore])('A rolling deploy of jobs in simulated time, on %p', (Store) => {
  beforeEach(() => void ([store, started, failing] = [new Store(), [], []]));

  it.each([
    { kind: 'job', start: startJob, runs: upTo(38) },
    { kind: 'loop', start: startLoop, runs: upTo(38).flatMap(() => ['a', 'b']) },
  ])('runs each time of a $kind once, also in a late rollback, without a warning', async ({ start, runs }) => {
    let running = await start('old');
    await pass(30_000);
    for (const [, to] of DIRECTIONS) {
      const next = await start(to);
      await pass(2 * MINUTE_MS);
      await running.stop();
      await expectNothingOpen();
      await pass(AFTER_DEPLOY_MS);
      running = next;
    }
    await expectNothingOpen();
    expect([started, world.lines]).toEqual([runs, []]);
    const eventLogs = [...(await store.readLogs!()).keys()].filter((log) => log.startsWith(JOB));
    expect(eventLogs.length > 0).toBe(store.logArchive === undefined);
  });

  it.each([
    { kind: 'job', start: startJob, run: [0] },
    { kind: 'loop', start: startLoop, run: ['a', 'b'] },
  ])('runs a $kind by hand once beside the last release, also in a pause', async ({ start, run }) => {
    await start('old', { schedule: MONTHLY });
    await start('new', { schedule: MONTHLY });
    await pass(MINUTE_MS);
    await operator('new').runJob(JOB);
    await pass(3 * MINUTE_MS);
    await operator('old').pauseJob(JOB);
    await operator('new').runJob(JOB, { evenIfPaused: true });
    await pass(3 * MINUTE_MS);
    await operator('old').resumeJob(JOB);
    await pass(3 * MINUTE_MS);
    await expectNothingOpen();
    expect(started).toEqual([...run, ...run, ...run]);
    expect(world.lines).toEqual([]);
  });

  it.each(DIRECTIONS)('lets a loop of %s start by hand if %s asks for that', async (from, to) => {
    await startLoop(from, { schedule: MONTHLY });
    await pass(MINUTE_MS);
    ticks = 0;
    await operator(to).runJob(JOB);
    await pass(3 * MINUTE_MS);
    expect([ticks, started]).toEqual([1, ['a', 'b', 'a', 'b']]);
  });

  it('knows each completed time and the failed one if the versions take turns', async () => {
    failing = [2];
    const job = { options: { retryFor: 0 } };
    const instances = [await startJob('old', job), await startJob('new', job)];
    const runners = [0, 0, 0, 1, 1, 0, 1, 0, 1, 1];
    for (const runner of runners) {
      instances[runner]!.store.heal();
      instances[1 - runner]!.store.fail('acquire', 'reject');
      await pass(MINUTE_MS);
    }
    expect((await status()).notDone).toMatchObject([{ first: at(2), count: 1 }]);
    for (const name of ['old', 'new'] as const) {
      for (const minute of [...runners.keys()].filter((each) => each !== 2)) {
        expect(await operator(name).retryJob(JOB, { at: at(minute), ifIncomplete: true })).toBe(false);
      }
    }
  });

  describe.each(DIRECTIONS)('from %s to %s', (from, to) => {
    it.each([
      { change: 'name', job: { name: 'Invoices.create' } },
      { change: 'id', job: { cronName: 'invoices' } },
    ])('finds the marker of a run after a change of its $change', async ({ job }) => {
      // Without logs, only the marker shows that the time is done.
      const [first, second] = [await startJob(from), await startJob(to, job)];
      for (const method of ['acquire', 'readLogs'] as const) second.store.fail(method, 'reject');
      first.store.fail('appendToLog', 'reject');
      await pass(20_000);
      second.store.heal();
      await pass(40_000);
      expect(started).toEqual([0]);
    });

    it.each([
      { result: 'done', runs: [0], left: undefined },
      { result: 'failed', runs: [0], left: 'failed' },
      { result: 'lost', runs: [0, 0], left: undefined },
      { result: 'missed', runs: [0], left: undefined },
    ])('knows a run that is $result, and catches it up if that is needed', async ({ result, runs, left }) => {
      if (result === 'failed') failing = [0];
      const first = await startJob(from, { schedule: MONTHLY });
      await pass(result === 'missed' ? 2000 : 12_000);
      if (result === 'lost') first.crash();
      if (result === 'missed') await first.stop();
      await pass(20_000);
      await first.stop();
      expect((await status()).incomplete?.result ?? 'done').toBe(result);
      await startJob(to, { schedule: MONTHLY });
      await pass(2 * MINUTE_MS);
      expect([started, (await status()).incomplete?.result]).toEqual([runs, left]);
    });

    it('takes a run for done that has left only its marker', async () => {
      const first = await startJob(from, { schedule: MONTHLY });
      await pass(12_000);
      first.store.fail('appendToLog', 'reject');
      await pass(8000);
      await first.stop();
      await startJob(from, { schedule: MONTHLY });
      await pass(2 * MINUTE_MS);
      await startJob(to, { schedule: MONTHLY });
      await pass(2 * MINUTE_MS);
      await expectNothingOpen();
      expect([started, (await status()).runs]).toMatchObject([[0], [{ result: 'done' }]]);
    });

    it('reports no time as missed whose `once` was done already', async () => {
      const job = { options: { once: () => 'January', rememberFor: '1d' } } as const;
      const first = await startJob(from, job);
      await pass(2.5 * MINUTE_MS);
      await startJob(to, job);
      await first.stop();
      await pass(2 * MINUTE_MS);
      await expectNothingOpen();
      expect([started, world.lines]).toEqual([[0], []]);
    });

    it('catches up each time of a downtime once, side by side', async () => {
      const first = await startJob(from, { options: ALL_TIMES });
      await pass(20_000);
      await first.stop();
      jest.setSystemTime(at(4.2));
      for (const name of [to, from]) await startJob(name, { options: ALL_TIMES });
      await pass(2.5 * MINUTE_MS);
      await expectNothingOpen();
      expect(started.toSorted()).toEqual(upTo(6));
    });

    it('keeps a pause until the other version ends it, and reports none of its times', async () => {
      const first = await startJob(from);
      await pass(20_000);
      await startJob(to);
      await operator(to).pauseJob(JOB);
      await pass(2 * MINUTE_MS);
      await operator(from).resumeJob(JOB);
      await pass(MINUTE_MS);
      await first.stop();
      await pass(MINUTE_MS);
      await expectNothingOpen();
      expect([started, world.lines]).toEqual([[0, 3, 4], []]);
    });

    it('keeps the runs that were given up, and what an operator has decided about them', async () => {
      failing = [0, 1, 2];
      const first = await startJob(from, { options: ALL_TIMES });
      await pass(3.5 * MINUTE_MS);
      await first.stop();
      expect((await status()).givenUp?.map(({ scheduledAt }) => minuteOf(scheduledAt))).toEqual([0, 1, 2]);
      [started, failing] = [[], []];
      expect([await operator(from).resolveJob(JOB, at(0)), await operator(from).retryJob(JOB, at(1))]).toEqual([
        true,
        true,
      ]);
      for (const name of [to, from]) await startJob(name, { options: ALL_TIMES });
      await pass(MINUTE_MS);
      expect((await status()).givenUp?.map(({ scheduledAt }) => minuteOf(scheduledAt))).toEqual([2]);
      expect(started).toEqual([1, 4]);
    });

    it('continues the retry of a range', async () => {
      const job = { schedule: '0 * * * *', options: {} };
      const beforeDowntime = await startJob(from, job);
      await pass(20_000);
      await beforeDowntime.stop();
      jest.setSystemTime(at(8 * 60 + 10));
      await operator(from).retryJob(JOB, { at: at(60), until: at(8 * 60), ifIncomplete: true });
      const first = await startJob(from, job);
      // The third run ends during the shutdown.
      while (started.length < 3) await pass(100);
      await pass(4500);
      await first.stop();
      expect((await status()).retrying).toHaveLength(1);
      await startJob(to, job);
      await pass(3 * MINUTE_MS);
      const { notDone, retrying } = await status();
      expect([started, notDone, retrying]).toEqual([upTo(8).map((hour) => hour * 60), undefined, undefined]);
    });

    it('retries only the failed call of a loop', async () => {
      failing = ['a'];
      const first = await startLoop(from, { schedule: MONTHLY });
      await pass(30_000);
      await first.stop();
      failing = [];
      expect(await operator(from).retryJob(JOB)).toBe(true);
      await startLoop(to, { schedule: MONTHLY });
      await pass(2 * MINUTE_MS);
      await expectNothingOpen();
      expect(started).toEqual(['a', 'b', 'a']);
    });

    it('completes a loop that the deploy has interrupted', async () => {
      const first = await startLoop(from, { schedule: MONTHLY });
      await pass(17_000);
      await first.stop();
      await startLoop(to, { schedule: MONTHLY });
      await pass(2 * MINUTE_MS);
      await expectNothingOpen();
      expect(started).toEqual(['a', 'b', 'b']);
    });

    it('does not take a forgotten job for lost data', async () => {
      for (const name of [from, to]) await startJob(name);
      await pass(1.5 * MINUTE_MS);
      expect(await operator(from).forgetJob(JOB)).toBe(true);
      await pass(3 * MINUTE_MS);
      expect([started, world.linesWith(PHRASES.dataLoss)]).toEqual([upTo(4), []]);
    });
  });
});
