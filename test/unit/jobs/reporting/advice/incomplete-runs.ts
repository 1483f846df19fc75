import { describe, expect, it } from '@jest/globals';
import { Cron } from '@nestjs/schedule';
import { WithLock } from 'nestjs-fenced-lock';
import { PHRASES } from '../../../../support/phrases.js';
import { DUE, jobClass, MONTHLY, pass, UTC } from '../../../../support/locks/job-application.js';
import {
  alertsOf,
  bill,
  crashDuringRun,
  cronJob,
  EACH_MINUTE,
  expectEnd,
  follow,
  PERIOD_MS,
  RARE,
  KEY,
  NAME,
  PARAMETERS,
  passUntil,
  readError,
  readJobs,
  readLog,
  run,
  stopAll,
  work,
  world,
  type Instance,
} from './operator.js';

const { start } = world;

async function failFirstRun(...job: Parameters<typeof cronJob>): Promise<Instance> {
  work.isBroken = true;
  const instance = await start(cronJob(...job));
  await passUntil(3000);
  work.isBroken = false;
  return instance;
}

/** A decorator that keeps the first call from the method. */
function SkipFirstCall(): MethodDecorator {
  let calls = 0;
  return (_, __, descriptor: PropertyDescriptor) => {
    const method = descriptor.value;
    descriptor.value = async function (...args: unknown[]) {
      return calls++ === 0 ? undefined : method.apply(this, args);
    };
  };
}

/** Each leaves the run for `DUE` incomplete, and returns an instance that reports it. */
const CAUSES: Record<string, () => Promise<Instance>> = {
  'it has failed': () => failFirstRun(MONTHLY),
  [`it ${PHRASES.interrupted}`]: async () => {
    const [first, second] = [await start(cronJob(MONTHLY)), await start(cronJob(MONTHLY))];
    await crashDuringRun(first);
    return second;
  },
  'was ready to run it': async () => {
    const first = await start(cronJob(MONTHLY));
    await pass(2000);
    await first.stop();
    await pass(60_000);
    const second = await start(cronJob(MONTHLY));
    await pass(5000);
    return second;
  },
  'its key was taken': async () => {
    const instance = await start(cronJob(MONTHLY, { wait: 0 }));
    await world.operator.acquire(KEY, { ttl: 30, autoRenew: false });
    await pass(20_000);
    return instance;
  },
  'the lock store was unavailable': async () => {
    const instance = await start(cronJob(MONTHLY, { retryFor: '5s' }));
    await pass(2000);
    instance.store.fail('acquire', 'reject');
    await pass(30_000);
    instance.store.heal();
    return instance;
  },
  [PHRASES.noRecordedStart]: async () => {
    const instance = await start(
      jobClass(NAME, [Cron(MONTHLY, UTC), SkipFirstCall(), WithLock(KEY)], bill, PARAMETERS),
    );
    await pass(30_000);
    return instance;
  },
  [`${PHRASES.outOfAttempts} 2 attempts`]: async () => {
    work.isBroken = true;
    const instance = await start(cronJob(MONTHLY, { catchUp: { within: '1d', retryErrors: true, attempts: 2 } }));
    await pass(30_000);
    work.isBroken = false;
    return instance;
  },
};

export function incompleteRuns(): void {
  describe.each([
    ['--retry', ['0']],
    ['--resolve', []],
  ])('%s', (flag, done) => {
    it.each(Object.keys(CAUSES))('if a report says "%s"', async (cause) => {
      const instance = await CAUSES[cause]!();
      expect(await alertsOf(instance)).toEqual([NAME]);
      await follow(readLog(cause), flag);
      await expectEnd(instance);
      expect(work.done).toEqual(done);
    });

    it('for a job that is also overdue', async () => {
      work.isBroken = true;
      const instance = await start(cronJob(RARE));
      await passUntil(PERIOD_MS + 300_000);
      expect((await instance.health()).overdueJobs).toEqual([NAME]);
      work.isBroken = false;
      await follow(await readJobs(PHRASES.overdue), flag);
      await expectEnd(instance);
      expect(work.done).toEqual(done.map(() => '20'));
    });

    it('for a time that a long run has skipped', async () => {
      work.durationMs = PERIOD_MS + 30_000;
      const instance = await start(cronJob(RARE, { ttl: 600 }));
      await passUntil(PERIOD_MS + 40_000);
      work.durationMs = 100;
      await follow(readLog('the previous run had not ended'), flag);
      await expectEnd(instance);
      expect(work.done).toEqual(['0', ...done.map(() => '20')]);
    });
  });

  it.each(['Billing$1.run', 'Prices.sync$$', `It's "odd".run`, 'Two\nlines\u001b[2J.run'])(
    'the command for the job %j, in a shell',
    async (name) => {
      work.isBroken = true;
      const instance = await start(jobClass(name, [Cron(MONTHLY, UTC), WithLock(KEY)], bill, PARAMETERS));
      await pass(13_000);
      expect(readLog('it has failed')).not.toMatch(/\p{Cc}/u);
      await follow(readLog('it has failed'), '--resolve');
      await expectEnd(instance);
    },
  );

  it.each([
    ['with its own `once`', MONTHLY, { once: 'january' }],
    ['with a date', DUE, {}],
  ])('--resolve for a job %s, whose retry is refused', async (_, schedule, options) => {
    const instance = await failFirstRun(schedule, options);
    const report = readLog('do the rest in another way');
    expect(report).not.toContain('--retry');
    readError(await world.operator.retryJob(NAME).catch((error: unknown) => error), 'mark the run as resolved');
    await follow(report, '--resolve');
    await expectEnd(instance);
    expect(work.done).toEqual([]);
  });

  it('correcting a function `retryErrors` that throws', async () => {
    const withRule = (retryErrors: () => boolean) => ({ catchUp: { within: '1d', retryErrors } }) as const;
    const first = await failFirstRun(
      RARE,
      withRule(() => JSON.parse('{')),
    );
    expect(readLog('`retryErrors`')).toContain('Correct it');
    const report = readLog('it has failed');
    await stopAll(first);
    const second = await start(
      cronJob(
        RARE,
        withRule(() => true),
      ),
    );
    await follow(report, '--retry');
    await passUntil(PERIOD_MS - 1000);
    work.isBroken = true;
    await pass(2000);
    work.isBroken = false;
    await expectEnd(second);
    expect(work.done).toEqual(['0', '20']);
  });

  describe('waiting, if a report says that', () => {
    it('a frequent job runs again', async () => {
      const instance = await failFirstRun(EACH_MINUTE);
      readLog('within minutes');
      await expectEnd(instance);
      expect(work.done).toEqual(['1', '2']);
    });

    it('`catchUp` repeats a run', async () => {
      const instance = await failFirstRun(MONTHLY, { catchUp: { within: '1d', retryErrors: true } });
      readLog('repeats it after a delay');
      await pass(10_000);
      readLog(PHRASES.completedLater);
      await expectEnd(instance);
      expect(work.done).toEqual(['0']);
    });

    it('a retry waits for its key', async () => {
      const instance = await failFirstRun(MONTHLY);
      await world.operator.acquire(KEY, { ttl: 30, autoRenew: false });
      await follow(readLog('it has failed'), '--retry');
      await readJobs('(on request)');
      await expectEnd(instance);
      expect(work.done).toEqual(['0']);
    });

    it('a shutdown has handed a run over', async () => {
      work.durationMs = 30_000;
      const first = await start(cronJob(MONTHLY, { catchUp: '1d' }));
      const second = await start(cronJob(MONTHLY, { catchUp: '1d' }));
      await passUntil(1000);
      await first.stop();
      readLog(PHRASES.handover);
      await expectEnd(second);
      expect(work.done).toEqual(['0']);
    });

    it('jobs can run when the store responds again', async () => {
      const instance = await start(cronJob(MONTHLY));
      await pass(2000);
      instance.store.fail('acquire', 'reject');
      await pass(20_000);
      readLog('until the store responds again');
      instance.store.heal();
      await pass(40_000);
      readLog(PHRASES.jobsRecovered);
      await expectEnd(instance);
      expect(work.done).toEqual(['0']);
    });

    it.each([
      ['not every missed time gets a run', {}, ['0', '2', '3']],
      [`\`catchUp\` ${PHRASES.catchUpStarts}`, { catchUp: '1h' }, ['0', '1', '2', '3']],
    ])('frequent jobs run again after a downtime: %s', async (outlook, options, done) => {
      const first = await start(cronJob(EACH_MINUTE, options));
      await passUntil(5000);
      await first.stop();
      await passUntil(70_000);
      const second = await start(cronJob(EACH_MINUTE, options));
      await pass(5000);
      readLog(outlook);
      await expectEnd(second);
      expect(work.done).toEqual(done);
    });
  });

  it('`jobs`, and then its advice, for several jobs that have missed a time', async () => {
    const classes = () => [cronJob(MONTHLY), cronJob(MONTHLY, {}, 'Reports.send')];
    const first = await start(classes());
    await pass(2000);
    await first.stop();
    await pass(60_000);
    const second = await start(classes());
    await pass(5000);
    readLog('Run `node_modules/.bin/nestjs-fenced-lock jobs` to see the cause');
    await follow(await readJobs(`${PHRASES.incompleteRun} ${NAME}`), '--retry');
    await follow(await readJobs(`${PHRASES.incompleteRun} Reports.send`), '--resolve');
    await expectEnd(second);
    expect(work.done).toEqual(['0']);
  });

  it("--resolve for a run of `times: 'all'` that has failed before later ones, also after a restart", async () => {
    const create = () => cronJob(RARE, { catchUp: { within: '1d', times: 'all' } });
    const first = await start(create());
    await passUntil(5000);
    await stopAll(first);
    await passUntil(3 * PERIOD_MS + 10_000);
    work.isBroken = true;
    const second = await start(create());
    while (!world.lines.includes('RangeError')) await pass(50);
    work.isBroken = false;
    await pass(10_000);
    expect([work.done, await alertsOf(second)]).toEqual([['0', '40', '60'], [NAME]]);
    await stopAll(second);
    const third = await start(create());
    await pass(5000);
    expect(await alertsOf(third)).toEqual([NAME]);
    await follow(readLog('03:20:00 UTC'), '--resolve');
    await expectEnd(third);
  });

  it("calling the method for the times that a previous schedule with `times: 'all'` has left", async () => {
    const options = { catchUp: { within: '1d', times: 'all' } } as const;
    const first = await start(cronJob(RARE, options));
    await passUntil(5000);
    await stopAll(first);
    await passUntil(PERIOD_MS + 10_000);
    const Billing = cronJob('5 * * * *', options);
    const second = await start(Billing);
    await pass(70_000);
    expect(world.linesWith('has changed')).toHaveLength(1);
    readLog('2030-01-01 03:20:00 UTC of its previous schedule (*/20 * * * *)');
    await Promise.all([second.app.get(Billing).bill(new Date(Number(DUE) + PERIOD_MS)), pass(1000)]);
    await follow(await readJobs('is completed for 2030-01-01 03:20:00 UTC'), '--resolve');
    await expectEnd(second);
    expect(work.done).toEqual(['0', '20']);
  });

  describe('--retry for an earlier time', () => {
    /** The next scheduled time comes before the new instance has looked at the job. */
    async function retryAfterNextRun(subject: string): Promise<void> {
      await passUntil(PERIOD_MS - 500);
      const instance = await start(cronJob(RARE));
      await pass(70_000);
      expect(readLog(subject)).toContain('Check what was done');
      await follow(readLog(subject), '--retry');
      await expectEnd(instance);
      expect(work.done).toEqual(['20', '0']);
    }

    it('whose run was lost', async () => {
      const first = await start(cronJob(RARE));
      await crashDuringRun(first);
      await stopAll(first);
      await retryAfterNextRun('got its lock at');
    });

    it('whose run has failed', async () => {
      await stopAll(await failFirstRun(RARE));
      await retryAfterNextRun('The reason: it has failed');
    });

    it('whose retry was dropped', async () => {
      await stopAll(await failFirstRun(RARE));
      await run('jobs', NAME, '--retry');
      await retryAfterNextRun('was dropped');
    });
  });
}
