import { describe, expect, it } from '@jest/globals';
import { Cron } from '@nestjs/schedule';
import { ScheduledTime, WithLock, type WithLockDecoratorOptions } from 'nestjs-fenced-lock';
import { jobs } from '../../../../lib/cli/job-commands.js';
import { release } from '../../../../lib/cli/lock-commands.js';
import { parseArguments } from '../../../../lib/cli/usage.js';
import { PHRASES } from '../../../support/phrases.js';
import { DUE, jobClass, pass, UTC } from '../../../support/locks/job-application.js';
import { follow, KEY, NAME, passUntil, run, world, type Instance } from './advice/operator.js';

const RESOLVE_FIRST = ['jobs', NAME, '--resolve', '--at', DUE.toISOString()];

interface HungJob {
  readonly instance: Instance;
  /** The scheduled time of each start, in seconds after `DUE`. */
  readonly starts: number[];
  readonly addInstance: () => Promise<Instance>;
}

/** Starts a job for every 30 s, whose first run never returns and ignores its signal. */
async function startHungJob(options: WithLockDecoratorOptions = { catchUp: '1h' }): Promise<HungJob> {
  const starts: number[] = [];
  const bill = async (time: Date): Promise<void> => {
    if (starts.push((Number(time) - Number(DUE)) / 1000) === 1) await new Promise(() => undefined);
  };
  const decorators = [Cron('*/30 * * * * *', UTC), WithLock(KEY, options)];
  const addInstance = () => world.start(jobClass(NAME, decorators, bill, [ScheduledTime()]));
  const instance = await addInstance();
  await passUntil(1000);
  return { instance, starts, addInstance };
}

/** Returns the answer, whatever the exit code is. */
async function answerOf(command: typeof jobs, words: string[]): Promise<string> {
  let said = '';
  await command(world.operator, parseArguments(words)!, (text) => void (said += text));
  return said;
}

async function releaseKey(): Promise<string> {
  // Each command is a new process, which has not read the jobs before.
  await world.operator.jobs();
  return answerOf(release, ['release', KEY, '--yes']);
}

describe('After a run has hung past later scheduled times', () => {
  async function pauseAndRestart(options?: WithLockDecoratorOptions): Promise<number[]> {
    const { instance, starts, addInstance } = await startHungJob(options);
    await addInstance();
    await passUntil(70_000);
    await run('jobs', NAME, '--pause');
    instance.crash();
    await addInstance();
    await passUntil(125_000);
    return starts;
  }

  it('--resolve names the run that is open instead, and nothing starts after its advice', async () => {
    const starts = await pauseAndRestart();
    const answer = await answerOf(jobs, RESOLVE_FIRST);
    expect(answer).toMatch(/^Resolved: .*03:00:00 UTC\..*03:01:00 UTC is open.*when you resume/);
    await follow(answer, '--resolve');
    expect(await run('jobs', NAME, '--resume')).toContain('The job runs at its next scheduled time.');
    await passUntil(179_000);
    expect(starts).toEqual([0, 150]);
  });

  it("--resolve and --resume say that the runs that wait start, with `times: 'all'`", async () => {
    const starts = await pauseAndRestart({ catchUp: { within: '1h', times: 'all' } });
    const answer = await run(...RESOLVE_FIRST);
    expect(answer).toMatch(/When you resume the job, .* after \S+ 03:00:00 UTC up to \S+ 03:01:00 UTC, oldest first\./);
    expect(answer).not.toContain('--resolve');
    expect(await run('jobs', NAME, '--resume')).toMatch(/first starts the open runs after \S+ 03:00:00 UTC up to/);
    await passUntil(179_000);
    expect(starts).toEqual([0, 30, 60, 150]);
  });

  it('--resume names the run that `catchUp` starts', async () => {
    const starts = await pauseAndRestart();
    expect(await run('jobs', NAME, '--resume')).toContain('first starts the open run for 2030-01-01 03:01:00 UTC.');
    await passUntil(149_000);
    expect(starts).toEqual([0, 60]);
  });

  it('--resume says that the next scheduled time can replace that run', async () => {
    const starts = await pauseAndRestart();
    await passUntil(149_900);
    expect(await run('jobs', NAME, '--resume')).toContain('If the next scheduled time comes first');
    await passUntil(200_000);
    expect(starts).not.toContain(60);
    expect(starts).toContain(180);
  });

  it('`release` names the run that starts', async () => {
    const { starts, addInstance } = await startHungJob();
    await addInstance();
    await passUntil(40_000);
    expect(await releaseKey()).toMatch(/03:00:30 UTC in its place.*--pause/);
    await passUntil(59_000);
    expect(starts).toEqual([0, 30]);
  });

  it('nothing starts after the advice of `release`', async () => {
    const { starts, addInstance } = await startHungJob();
    await addInstance();
    await passUntil(40_000);
    await run('jobs', NAME, '--pause');
    await follow(await releaseKey(), '--resolve');
    await run('jobs', NAME, '--resume');
    await passUntil(89_000);
    expect(starts).toEqual([0, 60]);
  });
});

describe('A run that hangs', () => {
  it('is not resolved while it has its lock', async () => {
    await startHungJob();
    expect(await answerOf(jobs, RESOLVE_FIRST)).toContain('still has its lock');
  });

  it('is named if it keeps a retry for another time from starting, which another instance then starts', async () => {
    const { starts, addInstance } = await startHungJob();
    await run('jobs', NAME, '--pause');
    await follow(await releaseKey(), '--resolve');
    await passUntil(40_000);
    const resumed = await run('jobs', NAME, '--resume');
    expect(await run('jobs')).toMatch(/ resuming\n/);
    await follow(resumed, '--retry');
    await pass(45_000);
    expect(world.linesWith(PHRASES.hangingAttempt)).toEqual([
      expect.stringMatching(/completed for \S+ 03:00:30 .*Restart its process, unless another instance starts/),
    ]);
    await addInstance();
    await pass(4000);
    expect([starts, await run('jobs')]).toEqual([[0, 60, 30], expect.not.stringContaining('resuming')]);
  });

  it('does not keep --resume from naming a retry that was requested in the pause', async () => {
    await startHungJob({});
    await run('jobs', NAME, '--pause');
    await releaseKey();
    await run('jobs', NAME, '--retry');
    expect(await run('jobs', NAME, '--resume')).toContain('retry for 2030-01-01 03:00:00 UTC can start now');
    expect(await run('jobs', NAME, '--retry')).not.toContain(PHRASES.noInstanceWithJob);
  });
});
