import { describe, expect, it } from '@jest/globals';
import { Cron } from '@nestjs/schedule';
import { LockSignal, ScheduledTime, WithLock, type WithLockDecoratorOptions } from 'nestjs-fenced-lock';
import { jobs } from '../../../lib/cli/job-commands.js';
import { release } from '../../../lib/cli/lock-commands.js';
import { parseArguments } from '../../../lib/cli/usage.js';
import { DUE, jobClass, pass, setUpApplications, sleep, UTC } from '../../support/locks/job-application.js';
import { codeBlocks } from './markdown.js';
import { Snippets } from './snippets.js';

const world = setUpApplications();
const [, section] = new Snippets('docs/runbook.md').text.split('## Stop a running job');
const commands = codeBlocks(section!, 'sh')[0]!
  .code.trim()
  .replace(/--at \S+/, `--at ${DUE.toISOString()}`)
  .split('\n')
  .map((line) => line.split(' ').slice(1));

async function run(words: readonly string[]): Promise<string> {
  const [command, flags] = words[0] === 'release' ? [release, ['--yes']] : [jobs, []];
  let said = '';
  expect(await command(world.operator, parseArguments([...words, ...flags])!, (text) => void (said += text))).toBe(0);
  return said;
}

/** Starts two instances, whose first run lasts until its signal aborts. Returns the minutes for which runs start. */
async function startBilling(options: WithLockDecoratorOptions): Promise<number[]> {
  const minutes: number[] = [];
  const bill = async (time: Date, signal: AbortSignal): Promise<void> => {
    const isFirst = minutes.push((Number(time) - Number(DUE)) / 60_000) === 1;
    while (isFirst && !signal.aborted) await sleep(1000);
  };
  const decorators = [Cron('*/2 * * * *', UTC), WithLock('job:billing', options)];
  const start = () => world.start(jobClass('BillingService.bill', decorators, bill, [ScheduledTime(), LockSignal()]));
  await start();
  await start();
  await pass(20_000);
  return minutes;
}

describe('The steps of the runbook stop a running job for good', () => {
  it.each<[string, WithLockDecoratorOptions, number, number[]]>([
    ['without `catchUp`', {}, 0, [0, 2]],
    ['with `catchUp`', { catchUp: '12h' }, 0, [0, 2]],
    ['while a later run waits', { catchUp: { within: '12h', times: 'all' } }, 120_000, [0, 2, 4]],
  ])('%s', async (_, options, delayMs, expected) => {
    const minutes = await startBilling(options);
    await pass(delayMs);
    for (const words of commands) {
      await run(words);
      await pass(10_000);
    }
    await pass(90_000);
    expect(minutes).toEqual(expected);
    await run(['jobs', '--check']);
  });
});

describe('`release` of the key of a running job', () => {
  it('warns that `catchUp` starts the run again', async () => {
    const minutes = await startBilling({ catchUp: '12h' });
    expect(await run(['release', 'job:billing'])).toMatch(/can start it again.*--pause.*#stop-a-running-job/);
    await pass(10_000);
    expect(minutes).toEqual([0, 0]);
  });

  it('has no such warning without `catchUp`', async () => {
    await startBilling({});
    expect(await run(['release', 'job:billing'])).not.toContain('catchUp');
  });
});
