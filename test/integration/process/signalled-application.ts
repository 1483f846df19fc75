import 'reflect-metadata';
import { Controller, Get, Injectable, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { EventEmitter2, EventEmitterModule, OnEvent } from '@nestjs/event-emitter';
import { CurrentLock, DistributedLockModule, LockManager, WithLock, type Lock } from 'nestjs-fenced-lock';
import cluster from 'node:cluster';
import { once } from 'node:events';
import { writeSync } from 'node:fs';
import { createRequire } from 'node:module';
import { setTimeout } from 'node:timers/promises';

// An application without `enableShutdownHooks()`. Arguments: the URL of Redis, a prefix for its keys, and its features.
const [url = '', prefix = '', ...features] = process.argv.slice(2);
const has = (feature: string): boolean => features.includes(feature);
const say = (text: string): void => void writeSync(1, `${text}\n`);
const mayEnd = once(process, 'message');
process.on('message', () => undefined);

@Injectable()
class Billing {
  @WithLock(`${prefix}:billing`, { wait: '1m' })
  async bill(@CurrentLock() lock?: Lock): Promise<string> {
    say('begun');
    await (has('slow') ? once(lock!.signal, 'abort') : mayEnd);
    say('ended');
    return 'billed';
  }

  @OnEvent('order')
  async onOrder(): Promise<void> {
    await this.bill();
    await setTimeout(100);
    await this.bill();
  }

  onModuleDestroy(): void {
    say('hook');
  }
}

@Controller()
class Routes {
  constructor(private readonly billing: Billing) {}

  @Get()
  async bill(): Promise<string> {
    const result = await this.billing.bill();
    await setTimeout(100);
    return result;
  }

  @Get('unlocked')
  async read(): Promise<string> {
    say('begun');
    await mayEnd;
    return this.billing.bill();
  }
}

async function migrate(locks: LockManager): Promise<object> {
  if (!has('migration')) return {};
  process.send!('no address yet');
  await locks.withLock(`${prefix}:billing`, async () => {
    say('begun');
    await mayEnd;
    await locks.withLock(`${prefix}:table`, () => say('ended'));
  });
  // The rest of the start takes longer than the shutdown.
  return setTimeout(60_000, {});
}

async function start() {
  const shutdownTimeout = has('slow') ? '2s' : '1m';
  @Module({
    imports: [
      DistributedLockModule.forRoot({ nodes: [url], nodeTimeout: '20s', shutdownTimeout }),
      EventEmitterModule.forRoot(),
    ],
    controllers: [Routes],
    providers: [Billing, { provide: 'migration', useFactory: migrate, inject: [LockManager] }],
  })
  class AppModule {}
  const logger = { log: say, warn: say, error: say };
  const app = await NestFactory.create(AppModule, { logger });
  await app.listen(0, '127.0.0.1');
  return app;
}

if (has('cluster') && cluster.isPrimary) {
  const worker = cluster.fork().on('message', (address: string) => process.send!(address));
  void mayEnd.then(() => worker.process.kill('SIGTERM'));
  await new Promise(() => undefined);
}

const app = await start();
const locks = app.get(LockManager);
if (has('used')) await locks.withLock(`${prefix}:billing`, () => undefined);
if (has('own handler')) process.once('SIGTERM', () => say(`${process.listenerCount('SIGTERM')} other listeners`));
if (has('exiting handler')) process.on('SIGTERM', () => process.exit(0));
if (has('signal-exit')) {
  const { onExit } = createRequire(import.meta.url)('signal-exit') as { onExit(hook: () => void): void };
  onExit(() => say('cleanup'));
}
if (has('second application')) await start();
if (has('second application with hooks')) (await start()).enableShutdownHooks();
if (has('leader')) {
  await new Promise((onLeadershipAcquired) => {
    void locks.elect(`${prefix}:feed`, { onLeadershipAcquired, onLeadershipLost: () => say('stepped down') });
  });
}
const bill = (): Promise<unknown> => app.get(Billing).bill();
if (has('call')) void bill();
if (has('waiting call')) void bill();
if (has('listener')) app.get(EventEmitter2).emit('order');
if (has('loop')) {
  void (async () => {
    for (;;) await bill();
  })();
}
process.send!(await app.getUrl());
if (has('computes')) {
  say('computing');
  for (;;);
}
