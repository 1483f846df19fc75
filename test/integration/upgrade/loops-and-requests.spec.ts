import { beforeEach, describe, expect, it } from '@jest/globals';
import { Cron } from '@nestjs/schedule';
import * as today from 'nestjs-fenced-lock';
import { LAST_RELEASE, loadRelease } from '../../support/releases.js';
import { DUE, jobClass, MONTHLY, pass, setUpApplications, sleep, UTC } from '../../unit/jobs/job-application.js';

const world = setUpApplications();
const NAME = 'Billing.bill';
type Package = Pick<typeof today, 'DistributedLockModule' | 'ScheduledTime' | 'WithLock'>;
let runs: unknown[];

beforeEach(() => void (runs = []));

async function startLoop({ WithLock, DistributedLockModule: module }: Package, throws: boolean) {
  const options = { oncePerTick: true, catchUp: { within: '1d', retryErrors: true } } as const;
  const Billing = jobClass(NAME, [WithLock('tenant:{0}', options)], (tenant) =>
    sleep(20).then(() => runs.push(tenant)),
  );
  const Tasks = jobClass('Tasks.tick', [Cron(MONTHLY, UTC)], async () => {
    await instance.app.get(Billing).bill('a');
    if (throws) throw new RangeError();
    await instance.app.get(Billing).bill('b');
  });
  const instance = await world.start([Billing, Tasks], { module });
  return instance;
}

describe('An earlier release', () => {
  it.each([LAST_RELEASE, 'cde5270', '18894c3', '31cea94'] as const)(
    'completes a loop that has thrown in this one: %s',
    async (name) => {
      const release = await loadRelease(name);
      const first = await startLoop(today, true);
      await pass(11_000);
      await first.stop();
      const { app } = await startLoop(release, false);
      await pass(20_000);
      const jobs = [...(await app.get(release.LockManager).jobs()), ...(await world.operator.jobs())];
      expect([runs, jobs.map(({ incomplete }) => incomplete)]).toEqual([
        ['a', 'b'],
        [undefined, undefined],
      ]);
    },
  );

  it('leaves a request for an earlier time to an instance of this one, if it is 31cea94', async () => {
    const release = await loadRelease('31cea94');
    const startJob = ({ WithLock, ScheduledTime, DistributedLockModule: module }: Package) => {
      const decorators = [Cron(MONTHLY, UTC), WithLock('billing')];
      return world.start(
        jobClass(NAME, decorators, (time) => runs.push(time), [ScheduledTime()]),
        { module },
      );
    };
    const { app } = await startJob(release);
    await pass(15_000);
    const at = new Date('2029-12-01T03:00Z');
    await world.operator.retryJob(NAME, { at });
    await pass(130_000);
    expect(runs).toEqual([DUE]);
    await startJob(today);
    await pass(130_000);
    const [job] = await app.get(release.LockManager).jobs();
    expect([runs, job!.incomplete, world.linesWith('No run of')]).toEqual([[DUE, at], undefined, []]);
  });
});
