import { describe, expect, it } from '@jest/globals';
import type { Type } from '@nestjs/common';
import { Cron } from '@nestjs/schedule';
import { MemoryStore, ScheduledTime, WithLock, type WithLockDecoratorOptions } from 'nestjs-fenced-lock';
import { jobs } from '../../../lib/cli/job-commands.js';
import { parseArguments } from '../../../lib/cli/usage.js';
import { DUE, jobClass, pass, passUntil, setUpApplications, sleep, UTC } from '../../support/locks/job-application.js';
import { Snippets } from './snippets.js';

const NAME = 'BillingService.bill';
const world = setUpApplications();
const [section] = /^## After a restore[^]*?(?=^## )/m.exec(new Snippets('docs/runbook.md').text)!;
const steps = section.match(/^\d\. .*/gm)!;

const at = (minute: number): Date => new Date(Number(DUE) + minute * 60_000);

async function run(command: string, minute = 0): Promise<void> {
  const words = command.replace('<name>', NAME).replace('<time>', at(minute).toISOString()).split(' ');
  expect(await jobs(world.operator, parseArguments(words)!, () => undefined)).toBe(0);
}

/** Takes a snapshot, completes the runs of the minutes 0 and 20, stops the instance, and restores the snapshot. */
async function runAndRestore(Billing: Type, snapshotAfterMs: number): Promise<void> {
  const instance = await world.start(Billing);
  await passUntil(DUE, snapshotAfterMs);
  const snapshot = await world.memory.readLogs();
  await passUntil(at(21));
  await instance.stop();
  world.memory = new MemoryStore();
  for (const [log, entries] of snapshot) {
    for (const entry of entries) await world.memory.appendToLog(log, entry, 1e9);
  }
}

/** The operator needs a minute for each step. */
async function followSteps(Billing: Type, remaining: readonly number[]): Promise<void> {
  for (const step of steps) {
    if (step.includes('Start the instances')) await world.start(Billing);
    for (const command of step.match(/(?<=`)jobs [^`]+/g) ?? []) {
      if (command.includes('--resolve')) for (const minute of [0, 20]) await run(command, minute);
      else if (command.includes('--retry')) for (const minute of remaining) await run(command, minute);
      else await run(command);
    }
    await pass(60_000);
  }
}

describe.each<WithLockDecoratorOptions>([{ catchUp: '12h' }, { catchUp: { within: '12h', times: 'all' } }])(
  'With %j, the steps of the runbook after a restore complete each run once',
  (options) => {
    it.each([
      { when: 'the latest run was completed', snapshotAfterMs: -2000, beginsAt: 25, remaining: [] },
      { when: 'the snapshot has a run in progress', snapshotAfterMs: 2000, beginsAt: 25, remaining: [] },
      { when: 'a run was missed', snapshotAfterMs: -2000, beginsAt: 45, remaining: [40] },
      { when: 'the pause drops a further run', snapshotAfterMs: -2000, beginsAt: 57.5, remaining: [40, 60] },
    ])('if $when', async ({ snapshotAfterMs, beginsAt, remaining }) => {
      const billed: Date[] = [];
      const bill = (time: Date) => sleep(5000).then(() => billed.push(time));
      const decorators = [Cron('*/20 * * * *', UTC), WithLock('job:billing', options)];
      const Billing = jobClass(NAME, decorators, bill, [ScheduledTime()]);
      await runAndRestore(Billing, snapshotAfterMs);
      await passUntil(at(beginsAt));

      await followSteps(Billing, remaining);
      await pass(60_000);

      expect(billed).toEqual([0, 20, ...remaining].map(at));
      expect((await world.operator.jobs())[0]!.notDone).toBeUndefined();
      await run('jobs <name> --check');
    });
  },
);
