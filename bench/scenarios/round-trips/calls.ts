/** The interfaces that an application calls, or that a client calls. */
import 'reflect-metadata';
import { BullModule, getQueueToken, Processor, WorkerHost } from '@nestjs/bullmq';
import { Controller, Module, Param, Post } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { ClientProxyFactory, MessagePattern, Payload, Transport } from '@nestjs/microservices';
import type { Job, Queue } from 'bullmq';
import type { LockManager } from 'nestjs-fenced-lock';
import { once } from 'node:events';
import pg from 'pg';
import { lastValueFrom } from 'rxjs';
import { freePort } from '../../../test/support/servers/free-port.js';
import { thisBuild as build } from '../../contenders/fenced-lock.js';
import { doNothing, newKey, timeOf, type Application, type Interface, type Surroundings } from './interface.js';

const ONCE = { once: 'process', rememberFor: '1d' } as const;
const HOST = '127.0.0.1';

@Controller()
class Orders {
  @Post(':key')
  @build.WithLock('{0}')
  async pay(@Param('key') _key: string): Promise<void> {}

  @MessagePattern('ship')
  @build.WithLock('{0.key}')
  async ship(@Payload() _order: { key: string }): Promise<string> {
    return 'shipped';
  }
}

@Processor('orders')
class OrdersProcessor extends WorkerHost {
  @build.WithLock('{0.data.key}')
  async process(_job: Job<{ key: string }>): Promise<void> {}
}

export async function startCalls({ store, databaseUrl, queueUrl }: Surroundings): Promise<Application> {
  @Module({
    imports: [
      build.DistributedLockModule.forRoot(store),
      BullModule.forRoot({ connection: { url: queueUrl } }),
      BullModule.registerQueue({ name: 'orders' }),
    ],
    controllers: [Orders],
    providers: [OrdersProcessor],
  })
  class ApplicationModule {}

  const app = await NestFactory.create(ApplicationModule, { logger: ['error'] });
  const messaging = { transport: Transport.TCP, options: { host: HOST, port: await freePort() } } as const;
  app.connectMicroservice(messaging);
  await app.startAllMicroservices();
  await app.listen(0, HOST);
  const [url, client] = [await app.getUrl(), ClientProxyFactory.create(messaging)];
  const pool = new pg.Pool({ connectionString: databaseUrl, max: 1, idleTimeoutMillis: 0 });
  await pool.query(build.fencingSchemaSql());
  const [locks, queue] = [app.get(build.LockManager), app.get<Queue>(getQueueToken('orders'))];
  const processJob = (): Promise<unknown> =>
    Promise.all([once(app.get(OrdersProcessor).worker, 'completed'), queue.add('order', { key: newKey() })]);
  const write = (): Promise<unknown> =>
    build.fencedTransaction(pool, { resource: newKey(), token: 1 }, (tx) => tx.query('select 1'));
  return {
    interfaces: [
      ...(await interfacesOfManager(locks, 'nodes' in store)),
      timed('a route', 2, async () => (await fetch(`${url}/${newKey()}`, { method: 'POST' })).text()),
      timed('a queue job', 2, processJob),
      timed('a message', 2, () => lastValueFrom(client.send('ship', { key: newKey() }))),
      timed('`fencedTransaction` with one query', 3, write),
      timed('`health()`', 1, () => locks.health()),
    ],
    close: async () => void (await Promise.all([client.close(), pool.end(), app.close()])),
  };
}

async function interfacesOfManager(locks: LockManager, canTransfer: boolean): Promise<Interface[]> {
  const doneKey = newKey();
  await locks.withLock(doneKey, ONCE, doNothing);
  const transfer = async (): Promise<unknown> => {
    const ticket = await (await locks.acquire(newKey())).transfer({ within: '1m' });
    return (await locks.resume(ticket)).release();
  };
  return [
    timed('`withLock`', 2, () => locks.withLock(newKey(), doNothing)),
    timed('with `once`', 2, () => locks.withLock(newKey(), ONCE, doNothing)),
    timed('a repeat of completed work', 1, () => locks.withLock(doneKey, ONCE, doNothing)),
    timed('`once` with two keys', 2, () => locks.withLock([newKey(), newKey()], ONCE, doNothing)),
    timed('a slot', 2, () => locks.withLock(newKey(), { slots: 4 }, doNothing)),
    timed('a reader', 2, () => locks.withLock(newKey(), { mode: 'shared' }, doNothing)),
    ...(canTransfer ? [timed('acquire, transfer, resume and release', 4, transfer)] : []),
  ];
}

function timed(name: string, least: number, call: () => Promise<unknown>): Interface {
  return { name, least, measure: () => timeOf(call) };
}
