import { expect, it } from '@jest/globals';
import { Cron, Interval } from '@nestjs/schedule';
import { WithLock } from 'nestjs-fenced-lock';
import { jobClass, MONTHLY, pass, setUpApplications, sleep, UTC } from '../../../support/locks/job-application.js';

const world = setUpApplications();

it.each([{ onBusy: 'skip' }, { onBusy: 'rerun' }, { once: 'first load' }] as const)(
  'A job with %j that each instance calls at startup runs once, without a warning',
  async (options) => {
    let runs = 0;
    const Rates = jobClass('Rates.load', [Cron(MONTHLY, UTC), WithLock('rates', options)], () => runs++);
    Rates.prototype.onModuleInit = Rates.prototype.load;
    await world.start(Rates);
    if (options.onBusy) await world.operator.acquire('rates', { autoRenew: false });
    await world.start(Rates);
    expect([runs, world.lines]).toEqual([1, []]);
  },
);

it.each([
  [{}, 1],
  [{ onBusy: 'skip' }, 0],
] as const)('A job with %j that outlasts its interval causes %d warnings', async (options, warnings) => {
  await world.start(jobClass('Feed.load', [Interval(1000), WithLock('feed', options)], () => sleep(2500)));
  await pass(4500);
  expect(world.lines).toHaveLength(warnings);
});

it('A job without a lock can keep its calls on one instance with `minHold`, without a warning', async () => {
  let runs = 0;
  const Feed = jobClass('Feed.load', [WithLock('feed', { onBusy: 'skip', minHold: '5s' })], () => runs++);
  for (let instance = 0; instance < 2; instance++) {
    const Timer = jobClass('Timer.tick', [Cron(MONTHLY, UTC)], (): unknown => app.get(Feed).load());
    const { app } = await world.start([Feed, Timer]);
  }
  await pass(11_000);
  expect([runs, world.lines]).toEqual([1, []]);
});
