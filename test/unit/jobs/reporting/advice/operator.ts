import { afterEach, beforeEach, expect } from '@jest/globals';
import { Cron, Interval, type CronOptions } from '@nestjs/schedule';
import { execFileSync } from 'node:child_process';
import { LockSignal, ScheduledTime, WithLock, type WithLockDecoratorOptions } from 'nestjs-fenced-lock';
import { jobs } from '../../../../../lib/cli/job-commands.js';
import { parseArguments } from '../../../../../lib/cli/usage.js';
import { DUE, jobClass, pass, setUpApplications, sleep, UTC } from '../../../../support/locks/job-application.js';

export const world = setUpApplications();
export type Instance = Awaited<ReturnType<typeof world.start>>;

export const NAME = 'Billing.bill';
export const KEY = 'billing';
export const EACH_MINUTE = '* * * * *';
/** Too rare for a job to heal itself, but with a period that passes quickly. */
export const RARE = '*/20 * * * *';
export const PERIOD_MS = 1_200_000;

/** What the method of each job does. */
export const work = {
  isBroken: false,
  durationMs: 100,
  /** Each completed run, as its minutes after `DUE`, followed by its tenant if it has one. */
  done: [] as string[],
};

beforeEach(() => void Object.assign(work, { isBroken: false, durationMs: 100, done: [] }));
// No advice may lead to work that is done twice.
afterEach(() => expect(work.done).toEqual([...new Set(work.done)]));

/** The work of a process that has lost its lock ends without a result, as it does in a crash. */
export async function bill(time: Date | undefined, signal: AbortSignal, tenant = ''): Promise<void> {
  const run = `${(Number(time ?? new Date()) - Number(DUE)) / 60_000}${tenant}`;
  await Promise.race([sleep(work.durationMs), new Promise((resolve) => signal.addEventListener('abort', resolve))]);
  signal.throwIfAborted();
  if (work.isBroken) throw new RangeError();
  work.done.push(run);
}

export const PARAMETERS = [ScheduledTime(), LockSignal()];

export function cronJob(schedule: string | Date, options: WithLockDecoratorOptions = {}, name = NAME) {
  const decorators = [Cron(schedule, { name, ...UTC } as CronOptions), WithLock(name === NAME ? KEY : name, options)];
  return jobClass(name, decorators, bill, PARAMETERS);
}

export function intervalJob(options: WithLockDecoratorOptions = {}) {
  const body = (signal: AbortSignal) => bill(undefined, signal);
  return jobClass(NAME, [Interval(20_000), WithLock(KEY, options)], body, [LockSignal()]);
}

/** Lets time pass until `ms` after `DUE`. */
export const passUntil = (ms: number) => pass(Number(DUE) + ms - Date.now());

/** Ends a process while its job runs. */
export async function crashDuringRun({ crash }: Instance, runAtMs = 0): Promise<void> {
  work.durationMs = 30_000;
  await passUntil(runAtMs + 1000);
  crash();
  work.durationMs = 100;
  await pass(10_000);
}

function read(messages: readonly string[], subject: string): string {
  expect(messages).toContainEqual(expect.stringContaining(subject));
  return messages.findLast((each) => each.includes(subject))!;
}

/** Returns the last message of the instances about this subject. */
export const readLog = (subject: string): string => read(world.lines, subject);

/** Returns what the command `jobs` says about this subject. */
export const readJobs = async (subject: string): Promise<string> => read((await run('jobs')).split('\n'), subject);

/** Returns what a command says about this subject. */
export const readCommand = async (subject: string, ...words: string[]): Promise<string> =>
  read([await run(...words)], subject);

export const readError = (error: unknown, subject: string): string => read([(error as Error).message], subject);

export async function run(...words: string[]): Promise<string> {
  let said = '';
  expect(await jobs(world.operator, parseArguments(words)!, (text) => void (said += text))).toBe(0);
  return said;
}

/** Lets a shell split the first command of a report into arguments, and runs it with one of the suggested flags. */
export async function follow(report: string, flag: string): Promise<void> {
  const [, command] =
    /`node_modules\/\.bin\/nestjs-fenced-lock (jobs [^`]*?) --\w+( --at \S+)?( --if-incomplete)?`/.exec(report)!;
  // The runbook says to resolve the times of the advised retry if nothing is left to do.
  const advice = flag === '--resolve' ? report.replace(/--retry( --at \S+) --if-incomplete/, '--resolve$1') : report;
  expect(advice).toContain(flag);
  const [flags] = new RegExp(`${flag}( --at [\\w:./-]+)?( --if-incomplete)?`).exec(advice)!;
  const words = execFileSync('sh', ['-c', `printf '%s\\0' ${command} ${flags}`], { encoding: 'utf8' });
  await run(...words.split('\0').slice(0, -1));
}

/** Returns what health and the metrics report. */
export async function alertsOf({ health }: Instance): Promise<string[]> {
  const { overdueJobs, incompleteJobs = [] } = await health();
  return [...new Set([...overdueJobs, ...incompleteJobs])];
}

/** Expects that within 70 s, no job has an alert or a problem, and that nothing is logged in the next 70 s. */
export async function expectEnd(instance: Instance): Promise<void> {
  await pass(70_000);
  world.lines.length = 0;
  expect(await alertsOf(instance)).toEqual([]);
  await pass(70_000);
  const problems = (await world.operator.jobs()).filter(({ overdue, incomplete }) => overdue || incomplete);
  expect([world.lines, problems, await alertsOf(instance)]).toEqual([[], [], []]);
}

/** Stops the instances, and forgets their log. */
export async function stopAll(...instances: Instance[]): Promise<void> {
  for (const instance of instances) await instance.stop();
  world.lines.length = 0;
}

/** Runs the command with `--at` that a report suggests. */
export const followAt = (report: string): Promise<void> => follow(report, '--retry');
