import { beforeEach, describe, expect, it } from '@jest/globals';
import { Cron, Interval, SchedulerRegistry, type CronOptions } from '@nestjs/schedule';
import { LockManager, WithLock, type WithLockDecoratorOptions } from 'nestjs-fenced-lock';
import { SchedulerObserver } from '../../../../lib/nest/schedule/internals/scheduler.js';
import { PHRASES } from '../../../support/phrases.js';
import { jobClass, MONTHLY, pass, setUpApplications, sleep, UTC } from '../../../support/locks/job-application.js';

const world = setUpApplications();
const { start, linesWith } = world;
const EVERY_10_S = '*/10 * * * * *';
let isBroken: boolean;
let durationMs: number;

beforeEach(() => void ([isBroken, durationMs] = [false, 100]));

async function work() {
  await sleep(durationMs);
  if (isBroken) throw new RangeError();
}

const job = (name: string, schedule: string | Date, options: WithLockDecoratorOptions = {}, cron: CronOptions = {}) =>
  jobClass(name, [Cron(schedule, { name, ...UTC, ...cron } as CronOptions), WithLock(`job:${name}`, options)], work);
type Instance = Awaited<ReturnType<typeof start>>;

/** What health and the metrics report. */
async function alertsOf({ health }: Instance) {
  const { overdueJobs, incompleteJobs = [] } = await health();
  return [...new Set([...overdueJobs, ...incompleteJobs])];
}

async function alertsDuring(seconds: number, ...instances: Instance[]) {
  const alerts = new Set<string>();
  for (let second = 0; second < seconds; second++) {
    await pass(1000);
    for (const instance of instances) for (const name of await alertsOf(instance)) alerts.add(name);
  }
  return [...alerts];
}

/** The scheduler logs the errors of the jobs themselves. */
const reports = () => world.lines.filter((line) => !line.startsWith('RangeError'));

describe('Healthy operation causes no alert, and at most one warning for each instance:', () => {
  const frequentJobs = () => [
    job('Outbox.flush', EVERY_10_S),
    job('Prices.sync', '* * * * *'),
    jobClass('Cache.warm', [Interval(5000), WithLock('job:cache')], work),
  ];

  it('12 restarts', async () => {
    for (let restart = 0; restart < 12; restart++) {
      world.lines.length = 0;
      const instance = await start(frequentJobs());
      expect(await alertsDuring(8 + 3 * restart, instance)).toEqual([]);
      await instance.stop();
      expect(reports().slice(1)).toEqual([]);
      await pass(4000);
    }
  });

  it('a job of 12 s that is due every 10 s', async () => {
    durationMs = 12_000;
    const instances = [await start(job('Outbox.flush', EVERY_10_S)), await start(job('Outbox.flush', EVERY_10_S))];
    expect(await alertsDuring(200, ...instances)).toEqual([]);
    expect(reports().length).toBeLessThanOrEqual(2);
    expect(linesWith(PHRASES.earlierRun)).toEqual(reports());
    expect(reports()).not.toEqual([]);
  });

  it.each(['disabled', 'stopped'])('a job that is %s', async (how) => {
    let instance = await start(job('Outbox.flush', EVERY_10_S));
    await pass(25_000);
    if (how === 'disabled') {
      await instance.stop();
      instance = await start(job('Outbox.flush', EVERY_10_S, {}, { disabled: true }));
    } else await instance.app.get(SchedulerRegistry).getCronJob('Outbox.flush').stop();
    expect([await alertsDuring(300, instance), reports()]).toEqual([[], []]);
  });

  it('no instance for 4 minutes', async () => {
    const first = await start(frequentJobs());
    await pass(25_000);
    await first.stop();
    await pass(240_000);
    expect(await alertsDuring(120, await start(frequentJobs()))).toEqual([]);
    expect(reports()).toEqual([
      expect.stringMatching(/^These jobs have missed.*Outbox.flush.*Prices.sync.*their next times/),
    ]);
  });

  it('a crash that `catchUp` repairs', async () => {
    durationMs = 5000;
    const [first, second] = [
      await start(job('Billing.bill', MONTHLY, { catchUp: '1d' })),
      await start(job('Billing.bill', MONTHLY, { catchUp: '1d' })),
    ];
    await pass(11_000);
    first.crash();
    expect(await alertsDuring(30, second)).toEqual([]);
    expect(linesWith(PHRASES.completedLater)).toHaveLength(1);
  });

  it('an interval that is registered twice, with ticks far apart', async () => {
    durationMs = 2500;
    const Poll = jobClass('Poll.run', [Interval(3000), WithLock('job:poll')], work);
    const { app } = await start(Poll);
    const [registered] = app.get(SchedulerObserver).methods!;
    await pass(2000);
    for (let tick = 0; tick < 5; tick++) {
      await pass(3000);
      void registered!.trigger.fire({
        time: undefined,
        nextTime: Date.now() + 3000,
        schedule: registered!.trigger.schedule()!,
      });
    }
    expect(reports()).toEqual([]);
  });
});

it('a skipped run is one event `busy`', async () => {
  durationMs = 5000;
  let busy = 0;
  for (let count = 0; count < 3; count++)
    (await start(job('Billing.bill', MONTHLY))).app.get(LockManager).on('busy', () => void busy++);
  await pass(20_000);
  expect(busy).toBe(2);
});

describe('A frequent job', () => {
  it('that fails alerts only when it is overdue, and until it succeeds', async () => {
    isBroken = true;
    const instance = await start(job('Outbox.flush', EVERY_10_S));
    expect(await alertsDuring(65, instance)).toEqual([]);
    expect((await world.operator.jobs())[0]!.incomplete).toMatchObject({ result: 'failed' });
    expect(await alertsDuring(90, instance)).toEqual(['Outbox.flush']);
    isBroken = false;
    await pass(70_000);
    expect(await alertsOf(instance)).toEqual([]);
    expect(reports()).toEqual([
      expect.stringContaining('within minutes'),
      expect.stringContaining(PHRASES.overdue),
      expect.stringContaining(
        '14 runs from 2030-01-01 03:00:10 UTC to 2030-01-01 03:02:20 UTC have the result `failed`',
      ),
      'The scheduled job Outbox.flush runs again.',
    ]);
  });

  it('is overdue if its application restarts before each run', async () => {
    const first = await start(job('Prices.sync', '* * * * *'));
    await pass(25_000);
    await first.stop();
    for (let restart = 0; restart < 10; restart++) {
      await pass(52_000);
      const instance = await start(job('Prices.sync', '* * * * *'));
      await pass(5000);
      await instance.stop();
    }
    expect(linesWith(PHRASES.overdue)).not.toEqual([]);
  });
});

describe('A missed time names its cause:', () => {
  const cause = async () => (await world.operator.jobs())[0]!.incomplete?.cause;

  it('no instance', async () => {
    const first = await start(job('Billing.bill', MONTHLY));
    await pass(2000);
    await first.stop();
    await pass(60_000);
    await start(job('Billing.bill', MONTHLY));
    await pass(5000);
    expect([await cause(), reports()]).toEqual(['absent', [expect.stringMatching(/was ready to run it .* --retry/)]]);
  });

  it('a taken key', async () => {
    await start(jobClass('Billing.bill', [Cron(MONTHLY, UTC), WithLock('job:Billing.bill', { wait: 0 })], () => {}));
    await world.operator.acquire('job:Billing.bill', { ttl: 60, autoRenew: false });
    await pass(20_000);
    expect([await cause(), reports()]).toEqual(['busy', [expect.stringContaining('because its key was taken')]]);
  });

  it('an outage', async () => {
    const { store } = await start(job('Billing.bill', MONTHLY, { retryFor: '5s' }));
    await pass(2000);
    store.fail('acquire', 'reject');
    await pass(30_000);
    expect(await cause()).toBe('unavailable');
  });
});
