import 'reflect-metadata';
import type { Type } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import {
  CurrentLock,
  DistributedLockModule,
  fencedTransaction,
  ScheduledTime,
  WithLock,
  type Lock,
} from 'nestjs-fenced-lock';
import { postgres } from 'nestjs-fenced-lock/postgres';
import { once } from 'node:events';
import pg from 'pg';

// Arguments: the number of customers of a job, and the URLs of the lock store. The test sends the schedules.
const [customers, ...urls] = process.argv.slice(2) as [string, string];
const pool = new pg.Pool({ connectionString: process.env.DATABASE_URL });

/** Each run is a job with its own key, time and customers, so that the runs can overlap. */
function createJob(schedule: string, run: number): Type {
  class BillingService {
    @Cron(schedule, { timeZone: 'UTC' })
    @WithLock(`job:billing:${run}`, { catchUp: '3d' })
    async bill(@ScheduledTime() period?: Date, @CurrentLock() lock?: Lock): Promise<void> {
      const { rows } = await pool.query('SELECT id FROM customers WHERE id / $1 = $2', [customers, run]);
      for (const { id } of rows) {
        lock?.signal.throwIfAborted();
        await fencedTransaction(pool, lock, async (tx) => {
          const billed = await tx.query('SELECT 1 FROM invoices WHERE customer = $1 AND period = $2', [id, period]);
          if (billed.rowCount === 0) await tx.query('INSERT INTO invoices VALUES ($1, $2)', [id, period]);
        });
      }
    }

    async onModuleDestroy(): Promise<void> {
      if (!pool.ending) await pool.end();
    }
  }
  return BillingService;
}

process.send!('loaded');
const [schedules] = (await once(process, 'message')) as [string[]];
const store = urls[0].startsWith('postgres') ? { store: postgres(urls[0]) } : { nodes: urls };
const imports = [
  ScheduleModule.forRoot(),
  // Shorter than the defaults, because the test waits for each killed or stopped instance.
  DistributedLockModule.forRoot({ ...store, defaults: { ttl: 4 }, shutdownTimeout: 1 }),
];
const app = await NestFactory.createApplicationContext(
  { module: class Biller {}, imports, providers: schedules.map(createJob) },
  { logger: false },
);
app.enableShutdownHooks();
process.send!('ready');
