import { expect, it } from '@jest/globals';
import { NestFactory } from '@nestjs/core';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import {
  CurrentLock,
  DistributedLockModule,
  fencedTransaction,
  fencingSchemaSql,
  ScheduledTime,
  WithLock,
  type Lock,
} from 'nestjs-fenced-lock';
import { FaultyStore, type StoreMethod } from 'nestjs-fenced-lock/testing';
import { setTimeout as sleep } from 'node:timers/promises';
import pg from 'pg';
import { openStore } from '../../stores/fixtures/open-store.js';
import { eventually } from '../../support/eventually.js';
import { PostgresServer } from '../../support/servers/postgres-server.js';
import { startRedisNodes, stopAll } from '../../support/servers/redis-server.js';
import { jobClass } from '../../support/locks/job-application.js';
import { allIfThorough } from '../../support/thorough.mjs';

/** The servers have their own clocks, so a day is shortened. */
const DAY_MS = 3000;
const CUSTOMERS = [0, 1, 2];
const PATIENT = { timeoutMs: 120_000, everyMs: 100 };
type Step = (period: number, customer: number) => Promise<unknown> | undefined;

function billing(pool: pg.Pool, beforeWrite: Step) {
  const catchUp = { within: '1h', attempts: 20, retryErrors: true, times: 'all' } as const;
  const bill = async (time: Date, lock: Lock) => {
    for (const customer of CUSTOMERS) {
      await beforeWrite(Number(time), customer);
      await fencedTransaction(pool, lock, async (tx) => {
        const values = [Number(time), customer];
        const { rowCount } = await tx.query('SELECT FROM invoices WHERE period = $1 AND customer = $2', values);
        if (rowCount === 0) await tx.query('INSERT INTO invoices VALUES ($1, $2)', values);
      });
    }
  };
  const decorators = [Cron(`*/${DAY_MS / 1000} * * * * *`), WithLock('job:billing', { ttl: 2, catchUp })];
  return jobClass('Billing.bill', decorators, bill, [ScheduledTime(), CurrentLock()]);
}

const STORES = allIfThorough<[name: string, nodeCount: number]>([
  ['one Redis', 1],
  ['three Redis nodes', 3],
  ['PostgreSQL', 0],
]);

it.concurrent.each(STORES)(
  'a crash, a database error, a deployment and two days of downtime leave one invoice for each customer and day, on %s',
  async (_, nodeCount) => {
    const [redis, postgres] = await Promise.all([startRedisNodes(nodeCount), PostgresServer.start()]);
    const pool = new pg.Pool({ connectionString: postgres.url });
    // `end()` resolves before the connections are closed, and the server stops right after it.
    pool.on('error', () => undefined);
    const stops = new Set<() => Promise<void>>();
    let fault: ((instance: { crash: () => void; stop: () => Promise<void> }) => Promise<unknown>) | undefined;
    const periods = new Set<number>();

    const start = async () => {
      const real = await openStore(nodeCount > 0 ? { nodes: redis.map(({ url }) => url) } : { postgres: postgres.url });
      const store = new FaultyStore(real);
      const beforeWrite: Step = (period, customer) => {
        periods.add(period);
        const next = customer === 1 ? fault : undefined;
        if (next) fault = undefined;
        return next?.({ crash, stop });
      };
      const imports = [ScheduleModule.forRoot(), DistributedLockModule.forRoot({ store, shutdownTimeout: 1 })];
      const module = { module: class Biller {}, imports, providers: [billing(pool, beforeWrite)] };
      const app = await NestFactory.createApplicationContext(module, { logger: false });
      app.enableShutdownHooks(['SIGTERM']);
      let stopped: Promise<void> | undefined;
      const stop = () => (stopped ??= app.close().then(() => real.close?.()));
      const crash = () => {
        for (const method of Object.keys(store.calls)) store.fail(method as StoreMethod, 'hang');
        void stop();
      };
      stops.add(stop);
    };
    /** The fault hits a run after its first customer. */
    const during = async (action: NonNullable<typeof fault>) => {
      fault = action;
      await eventually(() => expect(fault).toBeUndefined(), PATIENT);
    };
    const stopInstances = () => Promise.all([...stops].map((stop) => stop()));
    const never = new Promise(() => undefined);

    try {
      process.setMaxListeners(0);
      await pool.query(`${fencingSchemaSql()} CREATE TABLE invoices (period bigint, customer int)`);
      await Promise.all([start(), start()]);
      await during(({ crash }) => (crash(), never));
      await start();
      await during(() => pool.query('SELECT FROM missing_table'));
      await during(({ stop }) => (void stop(), sleep(2000)));
      await stopInstances();
      await sleep(2 * DAY_MS + 500);
      const until = Date.now();
      await Promise.all([start(), start()]);

      const first = Math.min(...periods);
      const days = Array.from({ length: Math.floor((until - first) / DAY_MS) + 1 }, (_, day) => first + day * DAY_MS);
      const expected = days.flatMap((period) => CUSTOMERS.map((customer) => ({ period: String(period), customer })));
      const invoices = () => pool.query('SELECT * FROM invoices WHERE period <= $1 ORDER BY 1, 2', [until]);
      await eventually(async () => expect((await invoices()).rows).toEqual(expected), PATIENT);
    } finally {
      await stopInstances();
      await pool.end();
      await Promise.all([stopAll(redis), postgres.stop()]);
    }
  },
  400_000,
);
