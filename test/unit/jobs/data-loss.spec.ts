import { beforeEach, describe, expect, it, jest } from '@jest/globals';
import { Cron } from '@nestjs/schedule';
import {
  LockManager,
  LockUnavailableError,
  MemoryStore,
  ScheduledTime,
  WithLock,
  type LockStore,
  type WithLockDecoratorOptions,
} from 'nestjs-fenced-lock';
import type { StoreMethod } from 'nestjs-fenced-lock/testing';
import { formatJobs } from '../../../lib/cli/job-commands.js';
import { formatNotDone } from '../../../lib/cli/not-done-table.js';
import { toJobRow } from '../../../lib/dashboard/job-row.js';
import { describeProblem } from '../../../lib/jobs/reporting/texts/job-report.js';
import {
  DUE,
  jobClass,
  MONTHLY,
  pass,
  passUntil,
  setUpApplications,
  sleep,
  UTC,
} from '../../support/locks/job-application.js';

const world = setUpApplications();
const NAME = 'Billing.bill';
const HOUR_MS = 3_600_000;
const RUN_MS = 20_000;
const EACH_MINUTE = '* * * * *';
/** The scheduled time of each start, in minutes after `DUE`. */
let starts: number[];

beforeEach(() => void (starts = []));

const flush = (): void => void (world.memory = new MemoryStore());

function billing(schedule: string, options: WithLockDecoratorOptions = {}) {
  const bill = (time: Date) => {
    starts.push((Number(time) - Number(DUE)) / 60_000);
    return sleep(RUN_MS);
  };
  return jobClass(NAME, [Cron(schedule, UTC), WithLock('billing', options)], bill, [ScheduledTime()]);
}

/** Until this time after `DUE`, the instance finds the key taken. */
async function runElsewhere({ store }: { readonly store: LockStore }, untilMs: number): Promise<void> {
  using _ = jest.spyOn(store, 'acquire').mockResolvedValue({ acquired: false });
  await passUntil(DUE, untilMs);
}

async function readResults(): Promise<string[]> {
  const [job] = await world.operator.jobs();
  return (job!.notDone ?? []).map(({ result }) => result);
}

async function readJob() {
  const [job] = await world.operator.scheduledJobs.read();
  return { ...job!.status, ...job!.attention };
}

describe('After the store has lost its data', () => {
  it('the first read that shows it restores the pauses of all jobs', async () => {
    const Mail = jobClass('Mail.send', [Cron('*/2 * * * * *', UTC), WithLock('mail')], () => undefined);
    const { app } = await world.start([billing(MONTHLY), Mail]);
    await pass(3000);
    for (const name of [NAME, 'Mail.send']) await app.get(LockManager).pauseJob(name);
    await pass(10_000);
    flush();
    await pass(4000);
    expect((await world.operator.jobs()).map(({ paused }) => paused !== undefined)).toEqual([true, true]);
  });

  it.each<WithLockDecoratorOptions>([{}, { catchUp: '1h' }, { catchUp: { within: '1h', times: 'all' } }])(
    'a run that nobody has seen is unknown, also if a new instance registers the job first: %j',
    async (options) => {
      const witness = await world.start(billing(EACH_MINUTE, options));
      await passUntil(DUE, 50_000);
      const runner = await world.start(billing(EACH_MINUTE, options));
      witness.store.fail('readLogs', 'reject');
      await runElsewhere(witness, 85_000);
      await runner.stop();
      flush();
      await world.start(billing(EACH_MINUTE, options));
      await pass(3000);
      witness.store.heal();
      await passUntil(DUE, 175_000);
      expect([starts, await readResults()]).toEqual([[0, 1, 2], ['unknown']]);
    },
  );

  it.each<WithLockDecoratorOptions>([{ catchUp: '1h' }, { catchUp: { within: '1h', times: 'all' } }])(
    'a run that has died with the store is repeated: %j',
    async (options) => {
      const runner = await world.start(billing(MONTHLY, options));
      await passUntil(DUE, 1000);
      await world.start(billing(MONTHLY, options));
      await pass(9000);
      runner.crash();
      flush();
      await pass(2 * RUN_MS);
      expect([starts, await readResults()]).toEqual([[0, 0], []]);
    },
  );

  it.each(['a scheduled run', 'a run by hand'])('%s that has ended unseen is unknown, and not lost', async (kind) => {
    const runner = await world.start(billing(MONTHLY));
    const isByHand = kind === 'a run by hand';
    await (isByHand ? pass(2000) : passUntil(DUE, 1000));
    if (isByHand) await runner.app.get(LockManager).runJob(NAME);
    await pass(100);
    const witnesses = [await world.start(billing(MONTHLY)), await world.start(billing(MONTHLY))];
    await pass(3000);
    runner.crash();
    flush();
    // The second witness reads only what the first one has written back.
    witnesses[1]!.store.fail('readLogs', 'reject');
    await pass(3500);
    witnesses[1]!.store.heal();
    await pass(120_000);
    const at = isByHand ? new Date('2029-12-01T03:00Z') : DUE;
    expect(await readResults()).toEqual(['unknown']);
    await expect(world.operator.retryJob(NAME, { at, ifIncomplete: true })).rejects.toThrow('it is unknown');
  });

  it('the retry of a failed run that has ended unseen is not repeated with `ifIncomplete`', async () => {
    const bill = () => (starts.push(0) === 1 ? Promise.reject(new Error('Declined')) : sleep(RUN_MS));
    const start = () => world.start(jobClass(NAME, [Cron(MONTHLY, UTC), WithLock('billing')], bill));
    const runner = await start();
    await passUntil(DUE, 70_000);
    await runner.app.get(LockManager).retryJob(NAME);
    await pass(100);
    await start();
    await pass(3000);
    runner.crash();
    flush();
    await pass(120_000);
    await expect(world.operator.retryJob(NAME, { at: DUE, ifIncomplete: true })).rejects.toThrow('it is unknown');
  });

  it('the last run is that of the record, also if the history has only an earlier one', async () => {
    const start = (bill: () => unknown) =>
      world.start(jobClass(NAME, [Cron('0 * * * *', UTC), WithLock('billing')], bill));
    const witness = await start(() => Promise.reject(new Error('Declined')));
    await passUntil(DUE, HOUR_MS - 10_000);
    const runner = await start(() => undefined);
    witness.store.fail('acquire', 'hang');
    await passUntil(DUE, HOUR_MS + 1000);
    await runner.stop();
    witness.store.heal();
    await passUntil(DUE, HOUR_MS + 120_000);
    // As on Redis and PostgreSQL, where an instance reads no runs of a healthy job.
    const done = [...(await world.memory.readLogs())].filter(([log]) => !/ (done|running)$/.test(log));
    flush();
    for (const [log, entries] of done) for (const entry of entries) await world.memory.appendToLog(log, entry, HOUR_MS);

    const job = await readJob();
    expect(job.runs).toMatchObject([{ result: 'failed' }]);
    expect(formatJobs([job], new Date()).split('\n')[1]).toMatch(/ done +1m59s ago +1m59s ago +in 58m$/);
    const { unlistedRun, errorMessage } = toJobRow(job, '');
    expect([unlistedRun?.result, errorMessage]).toEqual(['done', undefined]);
  });

  it.each([
    ['its first run', 0],
    ['its retry', 1],
  ])('no advice is a retry that is refused, if %s has ended unseen', async (_, failures) => {
    const bill = () => (starts.push(0) <= failures ? Promise.reject(new Error('Declined')) : sleep(RUN_MS));
    const start = (work: () => unknown) =>
      world.start(jobClass(NAME, [Cron(EACH_MINUTE, UTC), WithLock('billing')], work));
    const runner = await start(bill);
    await passUntil(DUE, 5000 + failures * 80_000);
    if (failures > 0) await runner.app.get(LockManager).retryJob(NAME, { at: DUE });
    await pass(1000);
    const witness = await start(() => undefined);
    await pass(3000);
    runner.crash();
    flush();
    world.lines.length = 0;
    // As in the pause of Redis, no key can be read until the next run is due.
    witness.store.fail('inspect', 'reject');
    await passUntil(DUE, 59_900 + failures * 60_000);
    witness.store.heal();
    await passUntil(DUE, 250_000);

    await expect(world.operator.retryJob(NAME, { at: DUE, ifIncomplete: true })).rejects.toThrow('it is unknown');
    const job = await readJob();
    const list = `${describeProblem({ ...job, isFrequent: false }, '')} ${formatNotDone(job, Date.now(), '')}`;
    expect([...world.lines, list].filter((text) => text.includes('--if-incomplete'))).toEqual([]);
    expect(list).toContain(`--resolve --at ${DUE.toISOString()}`);
    // The retry of a range leaves it out too.
    expect(await world.operator.retryJob(NAME, { at: DUE, until: new Date(), ifIncomplete: true })).toBe(false);
  });

  it('an instance writes its jobs back before it reports to a roll call', async () => {
    const locks = (await world.start(billing(MONTHLY))).app.get(LockManager);
    await passUntil(DUE, 50_000);
    flush();
    await locks.scheduledJobs.writeBack();
    expect(await world.operator.jobs()).toMatchObject([{ lastSuccess: expect.any(Date) }]);
  });

  it('a run does not count as lost while its holder can still reclaim the key', async () => {
    await world.start(billing(MONTHLY));
    await passUntil(DUE, 1000);
    const witness = (await world.start(billing(MONTHLY))).app.get(LockManager);
    await pass(2000);
    await witness.scheduledJobs.writeBack();
    jest.spyOn(world.memory, 'inspect').mockResolvedValue({ locked: false });
    expect((await witness.jobs())[0]!.incomplete).toBeUndefined();
    witness.scheduledJobs.pauseEnded();
    expect((await witness.jobs())[0]!.incomplete).toMatchObject({ result: 'lost' });
  });

  it('a due run starts when the pause ends, however long its backoff is', async () => {
    const locks = (await world.start(billing(MONTHLY))).app.get(LockManager);
    const error = new LockUnavailableError('billing', [{ node: 'redis', reason: 'not connected' }]);
    const acquire = jest.spyOn(world.memory, 'acquire').mockRejectedValue(error);
    await passUntil(DUE, 100_000);
    acquire.mockRestore();
    locks.scheduledJobs.pauseEnded();
    await pass(100);
    expect(starts).toEqual([0]);
  });

  it('a due run that waits for the end of a pause is stored as delayed, and not as missed', async () => {
    await world.start(billing(MONTHLY));
    await passUntil(DUE, -1000);
    const untilMs = Date.now() + 30_000;
    const error = new LockUnavailableError('billing', [{ node: 'redis', reason: 'in quarantine', untilMs }]);
    const refusals = (['acquire', 'isDone'] as const).map((name) =>
      jest.spyOn(world.memory, name).mockRejectedValue(error),
    );
    await passUntil(DUE, 7000);
    for (const refusal of refusals) refusal.mockRestore();
    expect(await world.operator.jobs()).toMatchObject([{ incomplete: { retry: 'delayed' } }]);
  });

  it('a quarantine does not delay the record, and the run is repeated at its end', async () => {
    const runner = await world.start(billing(MONTHLY, { catchUp: '1h' }));
    await passUntil(DUE, 1000);
    const witness = await world.start(billing(MONTHLY, { catchUp: '1h' }));
    await pass(9000);
    runner.crash();
    flush();
    const untilMs = Date.now() + 30_000;
    const error = new LockUnavailableError('billing', [{ node: 'redis', reason: 'in quarantine', untilMs }]);
    const inspect = jest.spyOn(world.memory, 'inspect').mockRejectedValue(error);
    // A restart of the store ends the connection, so the instance reads all jobs.
    witness.app.get(LockManager).scheduledJobs.monitor.checkAll();
    await pass(3000);
    expect((await world.memory.readLogs()).size).toBeGreaterThan(0);
    await passUntil(untilMs, -1);
    inspect.mockRestore();
    await pass(3000);
    expect(starts).toEqual([0, 0]);
  });

  it.each([0, '10m'] as const)('a run that has ended before is not repeated, with minHold %s', async (minHold) => {
    await world.start(billing(MONTHLY, { catchUp: '1h', minHold }));
    await passUntil(DUE, 1000);
    await world.start(billing(MONTHLY, { catchUp: '1h', minHold }));
    await passUntil(DUE, RUN_MS + 3000);
    flush();
    await pass(120_000);
    expect([starts, await readResults()]).toEqual([[0], []]);
  });
});

describe("With `times: 'all'`, the times of an outage", () => {
  const ALL = { catchUp: { within: '1h', times: 'all' } } as const;
  type Instance = Awaited<ReturnType<typeof world.start>>;

  function cutOff({ store }: Instance): void {
    for (const method of Object.keys(store.calls)) store.fail(method as StoreMethod, 'reject');
  }

  /** As after a roll call, each instance has written its jobs back before any of them gets a lock. */
  async function comeBack(...instances: Instance[]): Promise<void> {
    const all = instances.map(({ app }) => app.get(LockManager).scheduledJobs);
    for (const { store } of instances) store.heal();
    for (const jobs of all) await jobs.writeBack();
    for (const jobs of all) jobs.pauseEnded();
  }

  it.each([1, 2])('are caught up if the store comes back empty, with %i instances', async (count) => {
    const instances: Instance[] = [];
    while (instances.length < count) instances.push(await world.start(billing(EACH_MINUTE, ALL)));
    await passUntil(DUE, 50_000);
    instances.forEach(cutOff);
    await passUntil(DUE, 5 * 60_000 + 10_000);
    flush();
    await comeBack(...instances);
    await pass(5000);
    expect(starts).toEqual([0, 1]);
    await passUntil(DUE, 9 * 60_000 + 50_000);
    expect([starts, await readResults()]).toEqual([[0, 1, 2, 3, 4, 5, 6, 7, 8, 9], []]);
  });

  it('are caught up if a tick gives up during the pause that follows', async () => {
    const instance = await world.start(billing(EACH_MINUTE, ALL));
    await passUntil(DUE, 50_000);
    cutOff(instance);
    await passUntil(DUE, 4 * 60_000 + 10_000);
    flush();
    instance.store.heal();
    instance.store.fail('acquire', 'reject');
    await instance.app.get(LockManager).scheduledJobs.writeBack();
    await passUntil(DUE, 5 * 60_000 + 10_000);
    await comeBack(instance);
    await passUntil(DUE, 9 * 60_000 + 50_000);
    expect(starts).toEqual([0, 1, 2, 3, 4, 5, 6, 7, 8, 9]);
  });

  it('leave out an earlier time that another instance may have completed', async () => {
    const witness = await world.start(billing(EACH_MINUTE, ALL));
    await passUntil(DUE, 50_000);
    const runner = await world.start(billing(EACH_MINUTE, ALL));
    witness.store.fail('readLogs', 'reject');
    await runElsewhere(witness, 85_000);
    await runner.stop();
    cutOff(witness);
    await passUntil(DUE, 4 * 60_000 + 10_000);
    flush();
    await comeBack(witness);
    await passUntil(DUE, 6 * 60_000 + 50_000);
    expect([starts, await readResults()]).toEqual([[0, 1, 2, 3, 4, 5, 6], ['unknown']]);
  });

  it.each(['first', 'last'])('are not repeated if an instance that has run them writes back %s', async (order) => {
    const [isolated, runner] = [
      await world.start(billing(EACH_MINUTE, ALL)),
      await world.start(billing(EACH_MINUTE, ALL)),
    ];
    await passUntil(DUE, 50_000);
    cutOff(isolated);
    await passUntil(DUE, 4 * 60_000 + 30_000);
    flush();
    await (order === 'first' ? comeBack(runner, isolated) : comeBack(isolated, runner));
    await passUntil(DUE, 6 * 60_000 + 50_000);
    expect([starts, await readResults()]).toEqual([[0, 1, 2, 3, 4, 5, 6], []]);
  });

  it('are caught up at once by a process that may be a script, because they are its own ticks', async () => {
    const bill = (time: Date) => void starts.push((Number(time) - Number(DUE)) / 1000);
    const Billing = jobClass(NAME, [Cron('*/5 * * * * *', UTC), WithLock('billing', ALL)], bill, [ScheduledTime()]);
    const instance = await world.start(Billing, { hasShutdownHooks: false });
    await passUntil(DUE, 3000);
    cutOff(instance);
    await passUntil(DUE, 17_000);
    await comeBack(instance);
    await passUntil(DUE, 24_000);
    expect(starts).toEqual([-5, 0, 5, 10, 15, 20]);
  });
});
