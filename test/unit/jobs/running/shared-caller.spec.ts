import { beforeEach, describe, expect, it } from '@jest/globals';
import type { Provider, Type } from '@nestjs/common';
import { Cron } from '@nestjs/schedule';
import { WithLock } from 'nestjs-fenced-lock';
import { DUE, jobClass, passUntil, setUpApplications, UTC } from '../../../support/locks/job-application.js';

const SCHEDULE = '*/20 * * * *';
const PERIOD_MS = 1_200_000;
const YEARLY = '0 0 1 7 *';
const WARNING = expect.stringMatching(/^The cron job Tasks.handleCron calls Tasks.send, .* a `name` in @Cron/);

describe('A `oncePerTick` job without a `name`', () => {
  const world = setUpApplications();
  let done: string[];
  beforeEach(() => void (done = []));

  class Tasks {
    region = 'eu';

    @Cron(SCHEDULE, UTC)
    async handleCron(): Promise<void> {
      await this.send(this.region);
    }

    @WithLock('report:{0}', { oncePerTick: true, catchUp: '1h' })
    async send(region: string): Promise<void> {
      done.push(region);
    }
  }

  const otherJob = (schedule: string | Date, options: { name?: string } = {}): Type =>
    jobClass('Tasks.handleCron', [Cron(schedule, { ...UTC, ...options })], () => done.push('other'));

  /** Runs an instance until a minute after the scheduled time with this index. Returns its log. */
  async function runUntil(index: number, providers: Provider[]): Promise<string[]> {
    const instance = await world.start(providers as Type[]);
    await passUntil(DUE, index * PERIOD_MS + 60_000);
    await instance.stop();
    return world.lines.splice(0);
  }

  it.each(['before', 'after'])('gets one warning if a job with the same class name comes %s it', async (place) => {
    const providers = [Tasks, otherJob(SCHEDULE)];
    expect(await runUntil(1, place === 'after' ? providers : providers.toReversed())).toEqual([WARNING]);
  });

  it('gets the warning if `catchUp` starts the other job', async () => {
    await runUntil(0, [Tasks]);
    await passUntil(DUE, PERIOD_MS + 10_000);
    expect(await runUntil(1, [Tasks, otherJob(SCHEDULE)])).toContainEqual(WARNING);
  });

  it.each([SCHEDULE, YEARLY])('is caught up once the other job (%s) has a `name`', async (schedule) => {
    expect(await runUntil(0, [Tasks, otherJob(schedule)])).toContainEqual(WARNING);
    const providers = [Tasks, otherJob(schedule, { name: 'cleanup' })];
    expect(await runUntil(1, providers)).toEqual([]);
    expect(done.splice(0).filter((work) => work === 'eu')).toHaveLength(2);
    await passUntil(DUE, 2 * PERIOD_MS + 10_000);
    await runUntil(2, providers);
    expect(done).toEqual(['eu']);
  });

  it('gets the warning if its class is provided twice, and is caught up with a subclass instead', async () => {
    const second = { provide: 'us', useFactory: () => Object.assign(new Tasks(), { region: 'us' }) };
    expect(await runUntil(0, [Tasks, second])).toEqual([WARNING]);
    class UsTasks extends Tasks {
      override region = 'us';
    }
    expect(await runUntil(1, [Tasks, UsTasks])).toEqual([]);
    await passUntil(DUE, 2 * PERIOD_MS + 10_000);
    await runUntil(2, [Tasks, UsTasks]);
    expect(done.toSorted()).toEqual(['eu', 'eu', 'eu', 'us', 'us', 'us']);
  });

  it('is caught up beside another such job once each has a `name`', async () => {
    const Billing = jobClass('Billing.bill', [WithLock('{0}', { oncePerTick: true, catchUp: '1h' })], (work) =>
      done.push(work),
    );
    const loops = (hasNames: boolean): Provider[] =>
      ['fees', 'rent'].map((name) => {
        class Loop {
          constructor(private readonly billing: { bill(work: string): Promise<void> }) {}

          @Cron(SCHEDULE, { ...UTC, ...(hasNames && { name }) })
          async handleCron(): Promise<void> {
            await this.billing.bill(name);
          }
        }
        return { provide: name, inject: [Billing], useFactory: (billing) => new Loop(billing) };
      });
    expect(await runUntil(0, [Billing, ...loops(false)])).toEqual([expect.stringContaining('its own `name`')]);
    expect(await runUntil(1, [Billing, ...loops(true)])).toEqual([]);
    await passUntil(DUE, 2 * PERIOD_MS + 10_000);
    await runUntil(2, [Billing, ...loops(true)]);
    expect(done.toSorted()).toEqual(['fees', 'fees', 'fees', 'rent', 'rent', 'rent']);
  });

  it.each<[string, Provider[]]>([
    ['its provider has an alias', [{ provide: 'alias', useExisting: Tasks }]],
    ['the other job has a date', [otherJob(DUE)]],
    ['only other jobs share a name', [1, 2].map(() => jobClass('Cleanup.run', [Cron(SCHEDULE, UTC)], () => undefined))],
  ])('gets no warning if %s', async (_, others) => {
    expect(await runUntil(0, [Tasks, ...others])).toEqual([]);
    expect(done).toContain('eu');
  });
});
