import { beforeEach, describe, expect, it } from '@jest/globals';
import { Cron } from '@nestjs/schedule';
import { LockManager, WithLock } from 'nestjs-fenced-lock';
import { loadRelease, type Release } from '../../support/releases.js';
import { DUE, jobClass, MONTHLY, pass, setUpApplications, sleep, UTC } from '../../support/locks/job-application.js';

const world = setUpApplications();
const { start } = world;
const EACH_MINUTE = '* * * * *';
let runs: string[];

beforeEach(() => void (runs = []));

const job = (name: string, ...decorators: unknown[]) =>
  jobClass(name, decorators, (id = name) => sleep(20).then(() => runs.push(id)));
const rows = async () =>
  (await world.operator.jobs()).map(({ name, runs: { length }, incomplete }) => [name, length, incomplete?.result]);

describe('A job runs once', () => {
  it.each(['Billing.bill', 'Invoices.create'])(
    'and keeps its history as %s beside the release 0.1.0+2',
    async (name) => {
      const release = await loadRelease('0.1.0+2');
      const startOld = () =>
        start(job('Billing.bill', Cron(EACH_MINUTE), release.WithLock('billing')), {
          module: release.DistributedLockModule,
        });
      const old = await startOld();
      await pass(20_000);
      await start(job(name, Cron(EACH_MINUTE), WithLock('billing', { catchUp: '1h' })));
      await pass(60_000);
      await old.stop();
      // The instance that has started first gets the lock.
      const { app } = await startOld();
      await pass(60_000);
      expect(runs).toEqual(['Billing.bill', 'Billing.bill', name]);
      expect(await rows()).toEqual([[name, 3, undefined]]);
      expect((await app.get(release.LockManager).jobs()).flatMap((each) => each.runs)).toHaveLength(3);
    },
  );

  it('with `catchUp` beside the release 0.1.0, which records no runs', async () => {
    const release = await loadRelease('0.1.0');
    await start(job('Billing.bill', Cron(MONTHLY, UTC), release.WithLock('billing', { minHold: 20 })), {
      module: release.DistributedLockModule,
    });
    await start(job('Billing.bill', Cron(MONTHLY, UTC), WithLock('billing', { minHold: 20, catchUp: '1h' })));
    await pass(200_000);
    expect([runs.length, await rows()]).toEqual([1, [['Billing.bill', 0, 'missed']]]);
  });
});

/** Starts an instance with a job of 5 s, in a release or in today's code. */
async function startBilling(name: Release | 'today', schedule: string, work: () => unknown = () => undefined) {
  const release = name === 'today' ? undefined : await loadRelease(name);
  const lock = (release?.WithLock ?? WithLock)('billing', name === '0.1.0+2' ? {} : { catchUp: '1h' });
  const Billing = jobClass('Billing.bill', [Cron(schedule, UTC), lock], async () => {
    runs.push(`${name} ${new Date().toISOString().slice(14, 16)}`);
    await sleep(5000);
    await work();
  });
  const instance = await start(Billing, release && { module: release.DistributedLockModule });
  return { ...instance, locks: instance.app.get(release?.LockManager ?? LockManager) };
}

const fail = () => Promise.reject(new RangeError());

describe.each(['0.1.0+2', '0.1.0+3'] as const)('The history of %s', (release) => {
  it.each(['done', 'failed', 'lost', 'missed'])('opens with a run that is %s', async (result) => {
    const old = await startBilling(release, MONTHLY, result === 'failed' ? fail : undefined);
    await pass(result === 'missed' ? 2000 : 12_000);
    if (result === 'lost') old.crash();
    if (result === 'missed') await old.stop();
    await pass(20_000);
    await old.stop();
    const expected = [['Billing.bill', result === 'missed' ? 0 : 1, result === 'done' ? undefined : result]];
    expect(await rows()).toEqual(expected);
    runs = [];
    await startBilling('today', MONTHLY);
    await pass(120_000);
    const isCaughtUp = release === '0.1.0+3' && (result === 'lost' || result === 'missed');
    expect([runs.length, (await rows())[0]![2]]).toEqual(isCaughtUp ? [1, undefined] : [0, expected[0]![2]]);
  });
});

describe('With the release 0.1.0+3', () => {
  const DIRECTIONS = [
    ['0.1.0+3', 'today'],
    ['today', '0.1.0+3'],
  ] as const;

  describe.each(DIRECTIONS)('from %s to %s', (from, to) => {
    it.each([
      ['retryJob', 2, {}],
      ['resolveJob', 1, { resolved: true }],
    ] as const)('%s keeps its effect', async (decide, count, status) => {
      const first = await startBilling(from, MONTHLY, fail);
      await pass(20_000);
      await first.stop();
      expect(await first.locks[decide]('Billing.bill', DUE)).toBe(true);
      const { locks } = await startBilling(to, MONTHLY);
      await pass(120_000);
      const [job] = await locks.jobs();
      expect([runs.length, job!.incomplete, job]).toMatchObject([count, undefined, status]);
    });

    it('an interrupted run is completed once beside both', async () => {
      const { crash } = await startBilling(from, MONTHLY);
      for (const name of [to, from]) await startBilling(name, MONTHLY);
      await pass(12_000);
      crash();
      await pass(120_000);
      expect([runs.length, await rows()]).toEqual([2, [['Billing.bill', 2, undefined]]]);
    });
  });

  it('no time runs twice or is reported during a deployment, a rollback and another deployment', async () => {
    let last = await startBilling('0.1.0+3', EACH_MINUTE);
    await pass(20_000);
    for (const name of ['today', '0.1.0+3', 'today'] as const) {
      const next = await startBilling(name, EACH_MINUTE);
      await pass(117_000);
      await last.stop();
      await pass(120_000);
      last = next;
    }
    const minutes = runs.map((run) => Number(run.slice(-2)));
    expect([minutes, world.linesWith('Billing.bill')]).toEqual([Array.from({ length: 13 }, (_, minute) => minute), []]);
    expect(await rows()).toEqual([['Billing.bill', 13, undefined]]);
  });
});

it('opens the history of a loop with `oncePerTick` from 0.1.0+3, and bills no tenant twice beside it', async () => {
  const release = await loadRelease('0.1.0+3');
  const startLoop = (lock: typeof WithLock, module?: Parameters<typeof start>[1]) => {
    const Tenants = jobClass('Tenants.bill', [lock('tenant:{0}', { oncePerTick: true })], async (tenant: string) => {
      runs.push(`${tenant} ${new Date().getUTCHours()}`);
      await sleep(1000);
      if (runs.length === 2) await fail();
    });
    const Loop = jobClass('Loop.run', [Cron('0 * * * *', UTC)], async () => {
      for (const tenant of ['a', 'b', 'c'])
        await (
          await instance
        ).app
          .get(Tenants)
          .bill(tenant)
          .catch(() => undefined);
    });
    const instance = start([Tenants, Loop], module);
    return instance;
  };
  await startLoop(release.WithLock as typeof WithLock, { module: release.DistributedLockModule });
  await pass(60_000);
  expect(await rows()).toEqual([['Tenants.bill', 3, 'failed']]);
  await startLoop(WithLock);
  await pass(3_600_000);
  expect(runs.sort()).toEqual(['a 3', 'a 4', 'b 3', 'b 4', 'c 3', 'c 4']);
  expect(await rows()).toEqual([['Tenants.bill', 6, undefined]]);
});
