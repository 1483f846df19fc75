import { describe, expect, it } from '@jest/globals';
import { SchedulerRegistry } from '@nestjs/schedule';
import { CronJob } from 'cron';
import { LockManager, WithLock } from 'nestjs-fenced-lock';
import { jobs } from '../../../lib/cli/job-commands.js';
import { EXIT, parseArguments } from '../../../lib/cli/usage.js';
import { DUE, jobClass, pass, passUntil, setUpApplications, sleep } from '../../support/locks/job-application.js';

const world = setUpApplications();
const UUID = '3f2b8c1e-7d4a-4b6f-9c0e-5a1d2e3f4b5c';
const MESSAGE = 'The mail server has refused the report, because the address is unknown';

/** Adds a cron job for each name. Each of its keys takes a second, and then fails. */
async function start(names: string[], keysOf = (name: string) => [name]) {
  const Reports = jobClass('Reports.send', [WithLock('job:{0}', { oncePerTick: true })], async () => {
    await sleep(1000);
    throw new Error(MESSAGE, { cause: Object.assign(new RangeError('550'), { code: 'EENVELOPE' }) });
  });
  const { app } = await world.start(Reports);
  for (const name of names) {
    const onTick = () => Promise.allSettled(keysOf(name).map((key) => app.get(Reports).send(key))).then(() => {});
    const job = CronJob.from({ cronTime: '0 3 * * *', timeZone: 'UTC', onTick });
    app.get(SchedulerRegistry).addCronJob(name, job);
    job.start();
  }
  return app.get(LockManager);
}

describe('An added job with a long name', () => {
  it.each([UUID, `weekly-sales-report-${UUID}`, 'x'.repeat(87)])(
    'has each run once in its history: %s',
    async (name) => {
      const locks = await start([name]);
      await passUntil(DUE, 5000);
      await locks.runJob(`Reports.send (${name})`);
      await pass(5000);
      const failure = {
        result: 'failed',
        key: `job:${name}`,
        errorMessage: expect.stringContaining(MESSAGE.slice(0, 30)),
      };
      expect((await world.operator.jobs())[0]!.runs).toMatchObject([{ ...failure, byHand: true }, failure]);
    },
  );

  it('tells calls apart whose keys are too long for the history', async () => {
    await start(['report'], () => ['a', 'b'].map((letter) => letter.repeat(400)));
    const results = async () => (await world.operator.jobs())[0]!.runs.map(({ result }) => result);
    await passUntil(DUE, 500);
    expect(await results()).toEqual(['running', 'running']);
    await pass(5000);
    expect(await results()).toEqual(['failed', 'failed']);
  });

  it('takes its whole name and its listed one in each command', async () => {
    const [long, other] = ['x'.repeat(87), 'x'.repeat(88)];
    const locks = await start([long, other]);
    const whole = `Reports.send (${long})`;
    expect(await locks.runJob(whole)).toBe('started');
    await passUntil(DUE, 5000);
    expect(await locks.pauseJob(whole)).toBe(true);
    const paused = (await locks.jobs()).filter((job) => job.paused);
    expect(paused.map(({ name }) => name.length < whole.length)).toEqual([true]);
    expect([await locks.runJob(paused[0]!.name), await locks.runJob(whole)]).toEqual(['paused', 'paused']);
    expect(await jobs(world.operator, parseArguments(['jobs', whole, '--resume'])!, () => {})).toBe(EXIT.ok);
    expect([await locks.resolveJob(whole), await locks.forgetJob(whole)]).toEqual([true, true]);
  });
});
