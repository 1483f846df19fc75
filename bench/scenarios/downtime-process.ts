/* Starts an application after a downtime, and prints what that costs. Its own process makes the code as cold as in real use. */
import { Module, type INestApplicationContext, type Type } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import { existsSync, readFileSync } from 'node:fs';
import { mock } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import type { Build } from '../contenders/fenced-lock.js';

export interface Downtime {
  /** The URL of the entry point of a build. */
  readonly buildUrl: string;
  readonly jobs: number;
  /** The jobs take these in turn. */
  readonly schedules: readonly string[];
  readonly days: number;
  readonly catchesUpAll: boolean;
}

export type DowntimeCosts = Readonly<Record<'blockedMs' | 'cpuMs' | 'jobCpuMs' | 'listMs', number>>;

const START = Date.parse('2027-03-10T00:31:06Z');
const DAY_MS = 86_400_000;
/** The first checks take place in this time after a start, and no job is due. */
const MEASURED_MS = 3000;
const STEP_MS = 100;
/** The simulated clock stands still until no further turn is planned. */
const QUIET_TURNS = 3;
const THREAD_STATISTICS = '/proc/thread-self/schedstat';

const downtime = JSON.parse(process.argv[2]!) as Downtime;
const build = (await import(downtime.buildUrl)) as Build;
const store = new build.MemoryStore();
let now = START;
// A simulated `Date` would slow the scheduler down.
mock.timers.enable({ apis: ['setTimeout'] });
Date.now = performance.now = () => now;

const first = await startApplication();
await pass(MEASURED_MS);
await Promise.all([first.close(), pass(1000)]);
now = START + downtime.days * DAY_MS;
const locks = (await startApplication()).get(build.LockManager);
const turns = await pass(MEASURED_MS);
const [listTurns, jobs] = await Promise.all([pass(STEP_MS), locks.jobs()]);
if (jobs.filter(({ notDone }) => notDone?.length).length !== downtime.jobs)
  throw new Error('Missed runs are not listed.');
const cpuMs = turns.reduce((sum, ms) => sum + ms);
const figures: DowntimeCosts = {
  blockedMs: Math.max(...turns),
  cpuMs,
  jobCpuMs: cpuMs / jobs.length,
  listMs: Math.max(...listTurns),
};
process.stdout.write(JSON.stringify(figures), () => process.exit());

async function startApplication(): Promise<INestApplicationContext> {
  const providers = Array.from({ length: downtime.jobs }, (_, index) => jobClass(index));
  @Module({ imports: [ScheduleModule.forRoot(), build.DistributedLockModule.forRoot({ store })], providers })
  class ApplicationModule {}
  return (await NestFactory.createApplicationContext(ApplicationModule, { logger: false })).enableShutdownHooks();
}

function jobClass(index: number): Type {
  const { schedules, catchesUpAll } = downtime;
  class Job {
    @Cron(schedules[index % schedules.length]!, { timeZone: 'Europe/Berlin' })
    @build.WithLock(`job:${index}`, catchesUpAll ? { catchUp: { within: '2m', times: 'all' } } : {})
    async run(): Promise<void> {}
  }
  return Object.defineProperty(Job, 'name', { value: `Job${index}` });
}

/** Advances the simulated clock. Returns the CPU time of each turn of the event loop, in ms. */
async function pass(ms: number): Promise<number[]> {
  const durations: number[] = [];
  for (let passed = 0; passed < ms; passed += STEP_MS) {
    let turnStart = readCpuMs();
    now += STEP_MS;
    mock.timers.tick(STEP_MS);
    for (let quietTurns = 0; quietTurns < QUIET_TURNS; quietTurns = isTurnPlanned() ? 0 : quietTurns + 1) {
      await setImmediate();
      durations.push(readCpuMs() - turnStart);
      turnStart = readCpuMs();
    }
  }
  return durations;
}

function isTurnPlanned(): boolean {
  return process.getActiveResourcesInfo().includes('Immediate');
}

/** Counts only the main thread on Linux, because the compiler and the garbage collector have their own. */
function readCpuMs(): number {
  // This call also makes Linux update the statistics.
  const { user, system } = process.cpuUsage();
  return existsSync(THREAD_STATISTICS)
    ? parseInt(readFileSync(THREAD_STATISTICS, 'utf8')) / 1e6
    : (user + system) / 1000;
}
