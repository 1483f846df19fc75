import { beforeEach, describe, expect, it } from '@jest/globals';
import { Cron } from '@nestjs/schedule';
import { WithLock } from 'nestjs-fenced-lock';
import { loadRelease } from '../../support/releases.js';
import { jobClass, MONTHLY, pass, setUpApplications, sleep, UTC } from '../../unit/jobs/job-application.js';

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
    'and keeps its history as %s beside the release f471796',
    async (name) => {
      const release = await loadRelease('f471796');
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

  it('with `catchUp` beside the release cc0ad99, which records no runs', async () => {
    const release = await loadRelease('cc0ad99');
    await start(job('Billing.bill', Cron(MONTHLY, UTC), release.WithLock('billing', { minHold: 20 })), {
      module: release.DistributedLockModule,
    });
    await start(job('Billing.bill', Cron(MONTHLY, UTC), WithLock('billing', { minHold: 20, catchUp: '1h' })));
    await pass(200_000);
    expect([runs.length, await rows()]).toEqual([1, [['Billing.bill', 0, 'missed']]]);
  });
});
