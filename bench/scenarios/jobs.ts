import { Module, type Type } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import { mock } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import type { LockStore } from 'nestjs-fenced-lock';
import type { Build } from '../contenders/fenced-lock.js';
import { scaleOperations, type ScenarioSettings } from '../scenario.js';
import type { Row, Table } from '../table.js';

const build = (await import(new URL('../../dist/esm/index.js', import.meta.url).href)) as Build;
const MINUTE_MS = 60_000;
const START = Date.UTC(2030, 0, 1);
const IDLE_MINUTES = 5;

interface Traffic {
  requests: number;
  bytes: number;
}

export async function measureJobs(settings: ScenarioSettings): Promise<Table> {
  // Hours pass in seconds, and the counts are the same on each machine.
  mock.timers.enable({ apis: ['setTimeout', 'Date'], now: START });
  performance.now = () => Date.now();
  const rows: Row[] = [];
  for (const count of [20, 200]) {
    for (const fails of [false, true]) rows.push(await measureInstance(scaleOperations(count, settings), fails));
  }
  mock.reset();
  return {
    title: 'Requests of scheduled jobs',
    about:
      'Calls of one instance to the memory store on a simulated clock, with their arguments and results as JSON. Each job has a full history of 20 runs. The measured run is the first one of a job with `catchUp`, and includes its lock and the following 4 s.',
    columns: [
      { key: 'idleRequests', head: 'idle: requests a minute', digits: 0 },
      { key: 'idleKb', head: 'idle: kB a minute', digits: 0 },
      { key: 'runRequests', head: 'one run: requests', digits: 0 },
      { key: 'runKb', head: 'one run: kB', digits: 1 },
    ],
    rows,
    chart: { column: 'idleKb', better: 'lower' },
  };
}

async function measureInstance(count: number, fails: boolean): Promise<Row> {
  const traffic = { requests: 0, bytes: 0 };
  const measure = async (ms: number): Promise<Traffic> => {
    Object.assign(traffic, { requests: 0, bytes: 0 });
    for (let passed = 0; passed < ms; passed += 100) {
      mock.timers.tick(100);
      await setImmediate();
    }
    return { ...traffic };
  };
  mock.timers.setTime(Math.ceil(Date.now() / (60 * MINUTE_MS)) * 60 * MINUTE_MS);
  const providers = [
    ...Array.from({ length: count - 1 }, (_, index) => jobClass(`Job${index}`, '10-29 0 * * * *', false)),
    jobClass('Billing', '30 1 * * * *', fails),
  ];
  const store = counting(new build.MemoryStore(), traffic);
  @Module({ imports: [ScheduleModule.forRoot(), build.DistributedLockModule.forRoot({ store })], providers })
  class ApplicationModule {}
  const app = await NestFactory.createApplicationContext(ApplicationModule, { logger: false });
  await measure(1.5 * MINUTE_MS - 1000);
  const run = await measure(5000);
  const idle = await measure(IDLE_MINUTES * MINUTE_MS);
  await app.close();
  return {
    name: `${count} jobs, ${fails ? 'one has failed' : 'healthy'}`,
    role: 'ours',
    figures: {
      idleRequests: idle.requests / IDLE_MINUTES,
      idleKb: idle.bytes / IDLE_MINUTES / 1000,
      runRequests: run.requests,
      runKb: run.bytes / 1000,
    },
  };
}

function jobClass(name: string, schedule: string, fails: boolean): Type {
  class Job {
    @Cron(schedule, { timeZone: 'UTC' })
    @build.WithLock(`job:${name}`, { catchUp: '30m' })
    async run(): Promise<void> {
      if (fails) throw new RangeError();
    }
  }
  return Object.defineProperty(Job, 'name', { value: name });
}

function counting(store: LockStore, traffic: Traffic): LockStore {
  const sizeOf = (value: unknown): number => JSON.stringify(value instanceof Map ? [...value] : (value ?? '')).length;
  const methods = ['acquire', 'renew', 'release', 'markDone', 'isDone', 'inspect', 'appendToLog', 'readLogs'] as const;
  const counted = methods.map((method) => {
    const send = async (...args: unknown[]): Promise<unknown> => {
      const result: unknown = await Reflect.apply(Reflect.get(store, method) as () => unknown, store, args);
      traffic.requests++;
      traffic.bytes += sizeOf(args) + sizeOf(result);
      return result;
    };
    return [method, send];
  });
  return Object.fromEntries(counted) as LockStore;
}
