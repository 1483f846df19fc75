/** The interfaces of scheduled jobs. Each kind has its own application, so that no job delays the other. */
import 'reflect-metadata';
import { Injectable, Module, type INestApplicationContext, type Type } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import { EventEmitter, once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { thisBuild as build } from '../../contenders/fenced-lock.js';
import { timeOf, type Application, type Surroundings } from './interface.js';

const PERIOD_MS = 2000;
const SCHEDULE = '*/2 * * * * *';

export async function startCronJob({ store }: Surroundings): Promise<Application> {
  const times = new EventEmitter();
  let endedAt = 0;
  @Injectable()
  class Reports {
    @Cron(SCHEDULE, { timeZone: 'UTC' })
    @build.WithLock('report')
    async run(): Promise<void> {
      times.emit('start', Date.now() % PERIOD_MS);
      endedAt = performance.now();
    }
  }
  const app = await start(store, Reports);
  const locks = app.get(build.LockManager);
  locks.on('released', () => void times.emit('end', performance.now() - endedAt));
  const listJobs = async (): Promise<number> => {
    // Between two runs, the connection is idle.
    await next(times, 'end').then(() => sleep(PERIOD_MS / 4));
    return timeOf(() => locks.jobs());
  };
  return {
    interfaces: [
      { name: "from a cron job's time to its first line", least: 3, measure: () => next(times, 'start') },
      { name: 'from its last line to the free key', least: 1, measure: () => next(times, 'end') },
      { name: '`jobs()`', least: 2, measure: listJobs },
    ],
    close: () => app.close(),
  };
}

export async function startLoop({ store }: Surroundings): Promise<Application> {
  const times = new EventEmitter();
  @Injectable()
  class Tenants {
    @Cron(SCHEDULE, { timeZone: 'UTC' })
    async billAll(): Promise<void> {
      // The first call also records the start of the loop.
      await this.bill('first');
      times.emit('call', await timeOf(() => this.bill('second')));
    }

    @build.WithLock('tenant:{0}', { oncePerTick: true })
    async bill(_tenant: string): Promise<void> {}
  }
  const app = await start(store, Tenants);
  return {
    interfaces: [{ name: 'a further call with `oncePerTick`', least: 3, measure: () => next(times, 'call') }],
    close: () => app.close(),
  };
}

function start(store: Surroundings['store'], provider: Type): Promise<INestApplicationContext> {
  // The namespace keeps the other job from counting as overdue.
  const lockModule = build.DistributedLockModule.forRoot({ ...store, namespace: provider.name.toLowerCase() });
  @Module({ imports: [ScheduleModule.forRoot(), lockModule], providers: [provider] })
  class ApplicationModule {}
  return NestFactory.createApplicationContext(ApplicationModule, { logger: ['error'] });
}

async function next(times: EventEmitter, event: string): Promise<number> {
  const [ms] = await once(times, event);
  return ms as number;
}
