import { beforeEach, describe, expect, it } from '@jest/globals';
import { Cron } from '@nestjs/schedule';
import * as today from 'nestjs-fenced-lock';
import { ArchivingStore } from '../../support/locks/archiving-store.js';
import { LAST_RELEASE, loadRelease, type Release } from '../../support/releases.js';
import { PHRASES } from '../../support/phrases.js';
import { onlyIfThorough } from '../../support/thorough.mjs';
import { DUE, jobClass, MONTHLY, pass, setUpApplications, sleep, UTC } from '../../support/locks/job-application.js';

type Name = Release | 'today';

const world = setUpApplications();
const EACH_MINUTE = '* * * * *';
const MINUTE_MS = 60_000;
const JOB = 'Billing.bill';
/** 0.2.0 is the last release without an archive. */
const RELEASES: Release[] = [
  LAST_RELEASE,
  '0.2.0',
  ...onlyIfThorough<Release>(['0.8.0', '0.7.3', '0.6.0', '0.5.0', '0.4.0', '0.1.0+3']),
];
let store: ArchivingStore;
let runs: number[];

beforeEach(() => void ([store, runs] = [new ArchivingStore(), []]));

const load = async (name: Name) => (name === 'today' ? today : loadRelease(name));
const operatorOf = async (name: Name) => new (await load(name)).LockManager(store);
const statusIn = async (name: Name) => (await (await operatorOf(name)).jobs())[0]!;
const fail = () => Promise.reject(new RangeError());
const sharedEntries = async () => [...(await store.readLogs()).values()].flat();

/** Starts an instance with a job of 5 s. `runs` gets the minute of each start. */
async function start(name: Name, schedule: string, work: () => unknown = () => undefined) {
  const { WithLock, DistributedLockModule } = await load(name);
  const Billing = jobClass(JOB, [Cron(schedule, UTC), WithLock('billing', { catchUp: '1h' })], async () => {
    runs.push(new Date().getUTCMinutes());
    await sleep(5000);
    await work();
  });
  return world.start(Billing, { module: DistributedLockModule, store });
}

describe.each(RELEASES)('On a store with an archive, %s', (release) => {
  it('leaves runs that open whole before, while and after they are moved', async () => {
    const old = await start(release, '0-11 3 1 * *', () => runs.length % 4 === 3 && fail());
    await pass(12 * MINUTE_MS);
    await old.stop();
    const { runs: stored } = await statusIn(release);
    expect([stored.length, (await statusIn('today')).runs]).toEqual([12, stored]);
    await start('today', '0-11 3 1 * *');
    for (const ms of [10_000, 17 * MINUTE_MS]) {
      await pass(ms);
      expect(await statusIn('today')).toMatchObject({ runs: stored, missed: [], overdue: false });
    }
    // Only one copy of the record is left. With its outcomes, it can fill several entries.
    const logs = [...(await store.readLogs()).values()];
    expect([runs.length, logs.length, logs.join().match(/\["job",/g)?.length]).toEqual([12, 1, 1]);
  });

  it('leaves a failed run that stays visible after its events are moved', async () => {
    const old = await start(release, MONTHLY, fail);
    await pass(20_000);
    await old.stop();
    const next = await start('today', MONTHLY);
    await pass(18 * MINUTE_MS);
    await next.stop();
    expect(await sharedEntries()).toHaveLength(1);
    for (const reader of ['today', LAST_RELEASE, '0.8.0', '0.7.3', '0.6.0', '0.5.0', '0.4.0', '0.2.0'] as const)
      expect((await statusIn(reader)).incomplete).toMatchObject({ result: 'failed', scheduledAt: DUE });
  });

  it('causes no warning about lost data, also if the job is forgotten', async () => {
    const old = await start(release, EACH_MINUTE);
    await pass(MINUTE_MS);
    await start('today', EACH_MINUTE);
    await pass(2 * MINUTE_MS);
    await (await operatorOf(release === LAST_RELEASE ? release : 'today')).forgetJob(JOB);
    await pass(2 * MINUTE_MS);
    await old.stop();
    await pass(18 * MINUTE_MS);
    expect(world.linesWith(PHRASES.dataLoss)).toEqual([]);
  });

  it('runs no time twice during a deployment, a late rollback and another deployment', async () => {
    let last = await start(release, EACH_MINUTE);
    await pass(20_000);
    for (const name of ['today', release, 'today'] as const) {
      const next = await start(name, EACH_MINUTE);
      await pass(117_000);
      await last.stop();
      await pass(17 * MINUTE_MS);
      last = next;
    }
    expect(runs).toEqual(Array.from({ length: 58 }, (_, minute) => minute));
    expect(await statusIn('today')).toMatchObject({ missed: [], overdue: false });
  });

  it.each([release, 'today'] as const)('shares one retry that %s has asked for', async (operator) => {
    await start(release, MONTHLY, fail);
    await start('today', MONTHLY, fail);
    await pass(30_000);
    expect(await (await operatorOf(operator)).retryJob(JOB, DUE)).toBe(true);
    await pass(20 * MINUTE_MS);
    expect(runs).toHaveLength(2);
  });
});

const DIRECTIONS = [
  LAST_RELEASE,
  ...onlyIfThorough<Release>(['0.8.0', '0.7.3', '0.6.0', '0.5.0', '0.4.0', '0.2.0']),
].flatMap((release): [Name, Name][] => [
  [release, 'today'],
  ['today', release],
]);

describe.each(DIRECTIONS)('On a store with an archive, from %s to %s', (from, to) => {
  it.each(['done', 'failed', 'lost', 'missed'])('a run that is %s keeps its state', async (result) => {
    const first = await start(from, MONTHLY, result === 'failed' ? fail : undefined);
    await pass(result === 'missed' ? 2000 : 12_000);
    if (result === 'lost') first.crash();
    if (result === 'missed') await first.stop();
    await pass(20_000);
    await first.stop();
    expect((await statusIn(to)).incomplete?.result ?? 'done').toBe(result);
    runs = [];
    await start(to, MONTHLY);
    await pass(2 * MINUTE_MS);
    const isCaughtUp = result === 'lost' || result === 'missed';
    const left = result === 'failed' ? result : undefined;
    expect([runs.length, (await statusIn(to)).incomplete?.result]).toEqual([isCaughtUp ? 1 : 0, left]);
  });

  it.each([
    ['retryJob', 2, {}],
    ['resolveJob', 1, { resolved: true }],
  ] as const)('%s keeps its effect', async (decide, count, status) => {
    const first = await start(from, MONTHLY, fail);
    await pass(20_000);
    await first.stop();
    expect(await (await operatorOf(from))[decide](JOB, DUE)).toBe(true);
    await start(to, MONTHLY);
    await pass(2 * MINUTE_MS);
    const job = await statusIn(to);
    expect([runs.length, job.incomplete, job]).toMatchObject([count, undefined, status]);
  });

  it('a pause holds for both, until the other one ends it', async () => {
    for (const name of [from, to]) await start(name, EACH_MINUTE);
    await pass(20_000);
    await (await operatorOf(from)).pauseJob(JOB);
    await pass(2 * MINUTE_MS);
    await (await operatorOf(to)).resumeJob(JOB);
    await pass(MINUTE_MS);
    expect(runs).toEqual([0, 3]);
  });
});

it.each([LAST_RELEASE, '0.8.0', '0.7.3', '0.6.0', '0.5.0', '0.4.0', '0.2.0'] as const)(
  'shows %s the run of a loop that first runs during the deployment',
  async (release) => {
    const old = await start(release, '0 4 1 * *');
    await pass(2000);
    await old.stop();
    const Tenants = jobClass('Tenants.bill', [today.WithLock('tenant:{0}', { oncePerTick: true })], () => undefined);
    const Loop = jobClass('Loop.run', [Cron(EACH_MINUTE, UTC)], (): unknown => app.get(Tenants).bill('a'));
    const Billing = jobClass(JOB, [Cron('0 4 1 * *', UTC), today.WithLock('billing')], () => undefined);
    const { app } = await world.start([Tenants, Loop, Billing], { store });
    await pass(20_000);
    const jobs = await (await operatorOf(release)).jobs();
    expect(jobs.find(({ name }) => name === 'Tenants.bill')).toMatchObject({ runs: [{ result: 'done' }] });
  },
);
