import { beforeEach, describe, expect, it } from '@jest/globals';
import { Cron } from '@nestjs/schedule';
import * as today from 'nestjs-fenced-lock';
import { PHRASES } from '../../support/phrases.js';
import { LAST_RELEASE, loadRelease } from '../../support/releases.js';
import { DUE, jobClass, MONTHLY, pass, setUpApplications, sleep, UTC } from '../../support/locks/job-application.js';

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
  it.each([LAST_RELEASE, '0.8.0', '0.7.3', '0.6.0', '0.5.0', '0.4.0', '0.2.0'] as const)(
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

  it('leaves a request for an earlier time to an instance of this one, if it is 0.2.0', async () => {
    const release = await loadRelease('0.2.0');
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
    expect([runs, job!.incomplete, world.linesWith(PHRASES.incompleteRun)]).toEqual([[DUE, at], undefined, []]);
  });
});

it("A loop with `times: 'all'` that was renamed under 0.6.0 reports no missed run after a pause", async () => {
  async function start({ WithLock, DistributedLockModule: module }: Package, cronJob: string) {
    const options = { oncePerTick: true, catchUp: { within: '3d', times: 'all' } } as const;
    const Billing = jobClass(NAME, [WithLock('tenant:{0}', options)], () => sleep(20));
    const cron = Cron('*/5 * * * *', { ...UTC, name: cronJob });
    const Tasks = jobClass('Tasks.tick', [cron], (): unknown => instance.app.get(Billing).bill('a'));
    const instance = await world.start([Billing, Tasks], { module });
    return instance;
  }
  const release = await loadRelease('0.6.0');
  for (const cronJob of ['old', 'new']) {
    const instance = await start(release, cronJob);
    await pass(4 * 60_000);
    await instance.stop();
  }
  const { health } = await start(today, 'new');
  await pass(4 * 60_000);
  const [job] = await world.operator.jobs();
  await world.operator.pauseJob(job!.name);
  await pass(60_000);
  await world.operator.resumeJob(job!.name);
  await pass(10 * 60_000);
  expect((await world.operator.jobs()).map(({ incomplete }) => incomplete)).toEqual([undefined]);
  expect(await health()).toMatchObject({ status: 'up' });
});
