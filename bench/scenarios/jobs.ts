import { Module, type INestApplicationContext, type Type } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import { Redis } from 'ioredis';
import { mock } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { RedisServer } from '../../test/support/servers/redis-server.js';
import type { Build } from '../contenders/fenced-lock.js';
import { scaleOperations, type ScenarioSettings } from '../scenario.js';
import type { Row, Table } from '../table.js';

const build = (await import(new URL('../../dist/esm/index.js', import.meta.url).href)) as Build;
const MINUTE_MS = 60_000;
const STEP_MS = 500;
/** 20 runs fill the history. The measured run follows 9 minutes after the first one. */
const SCHEDULE = '10-29 0,9 * * * *';
const IDLE_MINUTES = 5;
/** How often an open dashboard calls `locks.jobs()`. */
const DASHBOARD_INTERVAL_MS = 10_000;
/** The simulated clock stands still until Redis has received nothing for this many turns of the event loop. */
const QUIET_TURNS = 80;

export async function measureJobs(settings: ScenarioSettings): Promise<Table> {
  const rows: Row[] = [];
  for (const count of [20, 200]) rows.push(await measureOnNewServer(scaleOperations(count, settings)));
  return {
    title: 'Requests of scheduled jobs',
    about:
      'One instance on one Redis. Each job has a history of 20 runs. A simulated clock skips the waiting. Bytes are the counters `total_net_output_bytes` and `aof_current_size` of the server. ' +
      `Idle figures cover ${IDLE_MINUTES} minutes, and a run is the mean of all jobs, with its lock. ` +
      'The event loop is blocked for the longest turn of a read, as the median of these minutes. It is given in CPU time of the process, because other programs share the machine. That includes compilation and garbage collection in other threads, so fewer jobs can show a longer block. ' +
      'The dashboard is its call of `locks.jobs()` every 10 s, and its first minute includes the whole history.',
    columns: [
      { key: 'idleKb', head: 'idle: kB read a minute', digits: 0 },
      { key: 'blockedMs', head: 'idle: event loop blocked, ms', digits: 0 },
      { key: 'runKb', head: 'one run: kB in the append-only file', digits: 1 },
      { key: 'dashboardKb', head: 'open dashboard: kB read a minute', digits: 0 },
      { key: 'openingKb', head: 'in its first minute', digits: 0 },
    ],
    rows,
    chart: { column: 'idleKb', better: 'lower' },
  };
}

async function measureOnNewServer(count: number): Promise<Row> {
  const args = ['--appendonly', 'yes', '--appendfsync', 'no', '--auto-aof-rewrite-percentage', '0'];
  const server = await RedisServer.start({ args });
  const [client, admin] = [new Redis(server.url), new Redis(server.url)];
  try {
    await Promise.all([client.ping(), admin.ping()]);
    return { name: `${count} jobs`, role: 'ours', figures: await measureInstance(count, client, admin) };
  } finally {
    mock.timers.reset();
    for (const each of [client, admin]) each.disconnect();
    await server.stop();
  }
}

async function measureInstance(count: number, client: Redis, admin: Redis): Promise<Row['figures']> {
  mock.timers.enable({ apis: ['setTimeout', 'Date'], now: Date.UTC(new Date().getUTCFullYear(), 0, 1) });
  performance.now = () => Date.now();
  const growth = async (section: string, counter: string, during: () => Promise<unknown>): Promise<number> => {
    const read = async (): Promise<[value: number, bytes: number]> => {
      const text = await admin.info(section);
      return [Number(new RegExp(`${counter}:(\\d+)`).exec(text)![1]), text.length];
    };
    const [before, ownBytes] = await read();
    await during();
    // The server also counts its first reply to this function.
    return ((await read())[0] - before - (section === 'stats' ? ownBytes : 0)) / 1000;
  };
  const kbRead = (during: () => Promise<unknown>): Promise<number> => growth('stats', 'total_net_output_bytes', during);

  const app = await startApplication(count, client);
  const locks = app.get(build.LockManager);
  await pass(client, MINUTE_MS);
  const turns: number[] = [];
  const idleKb = await kbRead(async () => {
    for (let minute = 0; minute < IDLE_MINUTES; minute++) turns.push(await pass(client, MINUTE_MS));
  });
  const watchForMinute = async (): Promise<void> => {
    for (let passed = 0; passed < MINUTE_MS; passed += DASHBOARD_INTERVAL_MS) {
      const jobs = await locks.jobs();
      if (jobs.length !== count || jobs.some(({ runs }) => runs.length !== 20)) throw new Error('Runs are missing.');
      await pass(client, DASHBOARD_INTERVAL_MS);
    }
  };
  const [openingKb, dashboardKb] = [await kbRead(watchForMinute), await kbRead(watchForMinute)];
  await pass(client, MINUTE_MS + 9000);
  const runKb = await growth('persistence', 'aof_current_size', () => pass(client, 1000 + STEP_MS));
  await app.close();
  return {
    idleKb: idleKb / IDLE_MINUTES,
    blockedMs: turns.sort((one, other) => one - other)[Math.floor(IDLE_MINUTES / 2)]!,
    runKb: runKb / count,
    dashboardKb,
    openingKb,
  };
}

function startApplication(count: number, client: Redis): Promise<INestApplicationContext> {
  const providers = Array.from({ length: count }, (_, index) => jobClass(`Job${index}`));
  // This scenario counts requests. A timeout while all jobs start in one process would add repeated ones.
  const lockModule = build.DistributedLockModule.forRoot({ nodes: [client], nodeTimeout: '10s' });
  @Module({ imports: [ScheduleModule.forRoot(), lockModule], providers })
  class ApplicationModule {}
  return NestFactory.createApplicationContext(ApplicationModule, { logger: false });
}

function jobClass(name: string): Type {
  class Job {
    @Cron(SCHEDULE, { timeZone: 'UTC' })
    @build.WithLock(`job:${name}`, { catchUp: '30m' })
    async run(): Promise<void> {}
  }
  return Object.defineProperty(Job, 'name', { value: name });
}

/** Advances the simulated clock. Returns the CPU time of the longest turn of the event loop, in ms. */
async function pass(client: Redis, ms: number): Promise<number> {
  let longestMs = 0;
  for (let passed = 0; passed < ms; passed += STEP_MS) {
    let turnStart = process.cpuUsage();
    mock.timers.tick(STEP_MS);
    for (
      let quietTurns = 0;
      quietTurns < QUIET_TURNS;
      quietTurns = client.commandQueue.length > 0 ? 0 : quietTurns + 1
    ) {
      await setImmediate();
      const { user, system } = process.cpuUsage(turnStart);
      longestMs = Math.max(longestMs, (user + system) / 1000);
      turnStart = process.cpuUsage();
    }
  }
  return longestMs;
}
