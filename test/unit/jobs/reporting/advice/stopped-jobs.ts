import { describe, expect, it } from '@jest/globals';
import type { Type } from '@nestjs/common';
import { toJobRow } from '../../../../../lib/dashboard/job-row.js';
import { PHRASES } from '../../../../support/phrases.js';
import { MONTHLY, pass } from '../../../../support/locks/job-application.js';
import {
  alertsOf,
  crashDuringRun,
  cronJob,
  EACH_MINUTE,
  expectEnd,
  follow,
  followAt,
  intervalJob,
  KEY,
  NAME,
  passUntil,
  PERIOD_MS,
  RARE,
  readCommand,
  readJobs,
  readLog,
  run,
  stopAll,
  work,
  world,
  type Instance,
} from './operator.js';

const { start } = world;

type Situation = [subject: string, create: () => Type, beforeRemoval: (instance: Instance) => Promise<unknown>];

const beforeFirstRun = () => pass(2000);
/** Without the decision, the report would be about the incomplete run. */
const resolve = () => run('jobs', NAME, '--resolve');

const REMOVED_JOBS: Situation[] = [
  ['No instance has had the job since', () => cronJob(MONTHLY), beforeFirstRun],
  ['No instance has had the job since', () => cronJob(MONTHLY, { catchUp: '3d' }), beforeFirstRun],
  [PHRASES.startsWhenFree, () => cronJob(MONTHLY, { catchUp: '3d' }), crashDuringRun],
  [PHRASES.overdue, () => cronJob('*/20 * * * * *'), beforeFirstRun],
  ['It has never started', intervalJob, beforeFirstRun],
  ['Since then, no instance has started it', intervalJob, () => passUntil(11_000)],
  [
    'and failed',
    intervalJob,
    async () => {
      work.isBroken = true;
      await passUntil(11_000);
      work.isBroken = false;
      await resolve();
    },
  ],
  [
    'and was interrupted',
    intervalJob,
    (instance) =>
      crashDuringRun(instance, 10_000)
        .then(() => pass(20_000))
        .then(resolve),
  ],
];

export function stoppedJobs(): void {
  describe.each(REMOVED_JOBS)(
    'for a job that no instance has, if the report says "%s" (%#):',
    (subject, create, beforeRemoval) => {
      async function removeJob(): Promise<[Instance, string]> {
        const first = await start(create());
        await beforeRemoval(first);
        await stopAll(first);
        const instance = await start([]);
        await pass(200_000);
        expect(await alertsOf(instance)).toEqual([NAME]);
        expect(world.linesWith('--retry')).toEqual([]);
        return [instance, readLog(subject)];
      }

      it('--forget', async () => {
        const [instance, report] = await removeJob();
        await follow(report, '--forget');
        await expectEnd(instance);
      });

      it('starting an instance that has it', async () => {
        const [instance, report] = await removeJob();
        expect(report).toMatch(new RegExp(`Start an instance that has the job|${PHRASES.instanceWithJob} starts it`));
        const before = work.done.length;
        await start(create());
        await pass(30_000);
        // Without `catchUp`, the new instance leaves a rare run to the operator.
        if ((await run('jobs')).includes('--retry')) await follow(readLog('--retry'), '--retry');
        await expectEnd(instance);
        expect(work.done.length).toBeGreaterThan(before);
      });
    },
  );

  it('freeing the key that keeps a job overdue', async () => {
    const instance = await start(intervalJob());
    const lock = await world.operator.acquire(KEY, { ttl: 600, autoRenew: false });
    await pass(200_000);
    const report = readLog('This instance has the job');
    expect(report).toContain('`node_modules/.bin/nestjs-fenced-lock ls`');
    expect(report).not.toContain('--forget');
    expect((await world.operator.list()).locks).toEqual([expect.objectContaining({ key: KEY })]);
    await lock.release();
    await pass(70_000);
    readLog('runs again.');
    await expectEnd(instance);
  });

  it.each([PHRASES.earlierRun, 'and has not ended'])(
    'a restart with `maxHold`, if a report says "%s"',
    async (subject) => {
      work.durationMs = 1e9;
      const first = await start(cronJob(EACH_MINUTE));
      await passUntil(250_000);
      expect(readLog(subject)).toContain('`maxHold`');
      await stopAll(first);
      const second = await start(cronJob(EACH_MINUTE, { maxHold: '10s' }));
      // One more run hangs, but it no longer keeps the next ones from starting.
      await passUntil(301_000);
      work.durationMs = 100;
      await expectEnd(second);
      expect(work.done).toEqual(['6', '7']);
    },
  );

  it('repairing a job that becomes overdue while one more of its failing runs is under way', async () => {
    Object.assign(work, { isBroken: true, durationMs: 55_000 });
    const instance = await start(cronJob(EACH_MINUTE));
    await passUntil(250_000);
    for (const report of [readLog(PHRASES.overdue), await readJobs(PHRASES.overdue)])
      expect(report).toMatch(/An earlier run .*, and failed \(RangeError\)\. .*The last run .*, and has not ended/);
    Object.assign(work, { isBroken: false, durationMs: 100 });
    await passUntil(296_000);
    await expectEnd(instance);
  });

  it('a restart, if a run hangs after a failure that a later run has made up for', async () => {
    work.isBroken = true;
    const first = await start(cronJob(EACH_MINUTE));
    await passUntil(5000);
    work.isBroken = false;
    await passUntil(65_000);
    work.durationMs = 1e9;
    await passUntil(310_000);
    expect(await readJobs(PHRASES.overdue)).not.toContain('failed');
    work.durationMs = 100;
    await stopAll(first);
    await expectEnd(await start(cronJob(EACH_MINUTE)));
  });

  it('repairing an overdue job, whose alert `--resolve` ends only until the next scheduled time', async () => {
    work.isBroken = true;
    const instance = await start(cronJob(EACH_MINUTE));
    await passUntil(250_000);
    await follow(await readJobs(PHRASES.overdue), '--resolve');
    expect(await world.operator.jobs()).toMatchObject([{ overdue: false }]);
    await passUntil(301_000);
    expect(await world.operator.jobs()).toMatchObject([{ overdue: true }]);
    work.isBroken = false;
    await expectEnd(instance);
  });

  it('a restart, if a run takes far longer than the earlier ones', async () => {
    const options = { catchUp: '15m', ttl: 60 } as const;
    const first = await start(cronJob(RARE, options));
    await passUntil(5000);
    work.durationMs = 1e9;
    await passUntil(PERIOD_MS + 670_000);
    expect(readLog('although its recent runs took at most 100ms')).toContain('restart its process');
    work.durationMs = 100;
    await stopAll(first);
    await expectEnd(await start(cronJob(RARE, options)));
    expect(work.done).toEqual(['0', '20']);
  });

  it('waiting, if a time was skipped for a long run that then succeeds', async () => {
    work.durationMs = PERIOD_MS + 60_000;
    const instance = await start(cronJob(RARE, { ttl: 60 }));
    await passUntil(PERIOD_MS + 30_000);
    expect(await alertsOf(instance)).toEqual([NAME]);
    await pass(40_000);
    await readJobs('so nothing has to be done');
    expect([await alertsOf(instance), world.linesWith(NAME).length]).toEqual([[], 1]);
  });

  it('--resume for a paused job', async () => {
    const instance = await start(cronJob(EACH_MINUTE));
    await pass(2000);
    await run('jobs', NAME, '--pause');
    await passUntil(70_000);
    expect(await readJobs('is paused since')).toContain('--resume');
    await run('jobs', NAME, '--resume');
    await expectEnd(instance);
    expect([work.done, await run('jobs')]).toEqual([['2', '3'], expect.not.stringContaining('paused')]);
  });

  it('--retry --at for a time that --resume names as dropped', async () => {
    const instance = await start(cronJob(RARE));
    await passUntil(5000);
    await run('jobs', NAME, '--pause');
    await readCommand('No scheduled time was dropped', 'jobs', NAME, '--resume');
    await run('jobs', NAME, '--pause');
    await passUntil(2 * PERIOD_MS + 60_000);
    const range = 'from 2030-01-01 03:20:00 UTC until 2030-01-01 03:41:00 UTC';
    await followAt(await readCommand(range, 'jobs', NAME, '--resume'));
    await expectEnd(instance);
    expect(work.done).toEqual(['0', '20']);
  });

  it('a retry just after --resume, when no instance has noticed the end of the pause yet', async () => {
    work.isBroken = true;
    const instance = await start(cronJob(MONTHLY));
    await passUntil(5000);
    await run('jobs', NAME, '--pause');
    await pass(70_000);
    work.isBroken = false;
    await run('jobs', NAME, '--resume');
    await readJobs('resuming');
    const row = toJobRow((await world.operator.recentJobs())[0]!, '');
    expect([row.advisedAction, row.incomplete!.isUnattended]).toEqual(['retry', undefined]);
    await follow(await readJobs('Check what was done'), '--retry');
    await pass(60_000);
    await expectEnd(instance);
    expect(work.done).toEqual(['0']);
  });
}
