import 'reflect-metadata';
import { Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Transport } from '@nestjs/microservices';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import { DistributedLockModule, fencedTransaction, LockManager, MemoryStore, WithLock } from 'nestjs-fenced-lock';
import { mockFences } from 'nestjs-fenced-lock/testing';
import { once } from 'node:events';
import { createServer, type RequestListener } from 'node:http';
import type { AddressInfo } from 'node:net';
import { setImmediate, setTimeout } from 'node:timers/promises';
import { from } from 'rxjs';

// An application with an error that nobody handles. Arguments: the kind of application, the error, and a listener.
const [kind, failure = '', listener] = process.argv.slice(2);
// It stands for the connection to a database.
setInterval(() => undefined, 1000);

if (listener === 'reporter') {
  process.on('unhandledRejection', (error: Error) => {
    console.log(`reported ${error.name} with ${process.listenerCount('unhandledRejection')} listeners`);
  });
}
if (listener === 'last resort') {
  process.on('uncaughtException', (error, origin) => console.log(`caught ${error.name} from ${origin}`));
}

const store = new MemoryStore();
await new LockManager(store).acquire('busy');
const refuse = (locks: LockManager): Promise<void> => locks.withLock('busy', () => undefined);

const FAILURES: Record<string, (locks: LockManager) => Promise<unknown>> = {
  refusal: refuse,
  'late refusal': (locks) => refuse(locks).finally(() => setTimeout(50)),
  'lost lock': (locks) => locks.withLock('free', { maxHold: '10ms' }, (lock) => setTimeout(60_000, 0, lock)),
  'invalid option': (locks) => refuse(locks).catch(() => locks.acquire('')),
  'nested write after a rollback': (locks) => {
    const db: any = {};
    mockFences(db);
    return new Promise((resolve) => {
      const outer = fencedTransaction(db, { resource: 'debit', token: 1 }, async () => {
        resolve(locks.withLock('credit', (lock) => fencedTransaction(db, lock, async () => undefined)));
        await setTimeout(50);
        throw new RangeError('The debit fails.');
      });
      outer.catch(() => undefined);
    });
  },
  bug: (locks) => refuse(locks).catch(() => Promise.reject(new RangeError('a bug'))),
  'refusal of an Observable': (locks) => subscribeTo(refuse(locks)),
  'bug of an Observable': (locks) => subscribeTo(FAILURES['bug']!(locks)),
  async 'bug and refusals'(locks) {
    const refusal = (await refuse(locks).catch((error: unknown) => error)) as Error;
    void Promise.reject(new RangeError('a bug'));
    void Promise.reject(refusal);
    await setTimeout(20);
    throw refusal;
  },
};

async function subscribeTo(call: Promise<unknown>): Promise<void> {
  from(call).subscribe();
  await call.catch(() => undefined);
  // rxjs throws the error from an earlier timer.
  await setTimeout(5);
}

async function fail(locks: LockManager): Promise<void> {
  try {
    await FAILURES[failure]!(locks);
  } finally {
    void exitIfAlive();
  }
}

async function exitIfAlive(): Promise<void> {
  await setImmediate();
  await setImmediate();
  console.log('alive');
  process.exit(0);
}

function moduleWith(onApplicationBootstrap?: (locks: LockManager) => unknown) {
  @Module({ imports: [DistributedLockModule.forRoot({ store })] })
  class AppModule {
    constructor(private readonly locks: LockManager) {}

    onApplicationBootstrap(): unknown {
      return onApplicationBootstrap?.(this.locks);
    }
  }
  return AppModule;
}

const logger = { log: () => undefined, warn: () => undefined, error: (text: string) => console.log(`logged ${text}`) };
const serve = async (module = moduleWith()) => {
  const app = await NestFactory.create(module, { logger });
  await app.listen(0, '127.0.0.1');
  return app;
};

/** A startup hook calls a scheduled method that loses its lock after the start. */
async function startScheduled(begin: (cleanUp: () => Promise<void>) => unknown): Promise<void> {
  const { promise: started, resolve } = Promise.withResolvers<void>();
  @Module({ imports: [ScheduleModule.forRoot(), DistributedLockModule.forRoot({ store })] })
  class AppModule {
    constructor(private readonly locks: LockManager) {}

    onApplicationBootstrap(): void {
      begin(() => this.cleanUp());
    }

    @Cron('0 0 29 2 *')
    @WithLock('cleanup')
    async cleanUp(): Promise<void> {
      await started;
      await this.locks.forceRelease('cleanup');
      void setTimeout(200).then(exitIfAlive);
    }
  }
  await NestFactory.createApplicationContext(AppModule, { logger });
  resolve();
}

const KINDS: Record<string, () => Promise<unknown>> = {
  server: async () => void fail((await serve()).get(LockManager)),
  async 'server of its own'() {
    const app = await (await NestFactory.create(moduleWith(), { logger })).init();
    const server = createServer(app.getHttpAdapter().getInstance() as RequestListener).listen(0, '127.0.0.1');
    await once(server, 'listening');
    await fetch(`http://127.0.0.1:${(server.address() as AddressInfo).port}`);
    void fail(app.get(LockManager));
  },
  async microservice() {
    const options = { host: '127.0.0.1', port: 0 };
    const app = await NestFactory.createMicroservice(moduleWith(), { transport: Transport.TCP, options, logger });
    await app.listen();
    void fail(app.get(LockManager));
  },
  worker: () =>
    NestFactory.createApplicationContext(
      moduleWith((locks) => void setTimeout(100).then(() => fail(locks))),
      { logger },
    ),
  'hook that drops a scheduled call': () => startScheduled((cleanUp) => void cleanUp()),
  'loop of scheduled calls': () =>
    startScheduled(async (cleanUp) => {
      for (;;) await cleanUp();
    }),
  async script() {
    const app = await NestFactory.createApplicationContext(moduleWith(), { logger });
    await fail(app.enableShutdownHooks().get(LockManager));
  },
  'startup hook': () => serve(moduleWith(fail)),
  'startup hook of a second server': () => serve().then(() => serve(moduleWith(fail))),
  async 'step before listen()'() {
    const app = await NestFactory.create(moduleWith(), { logger });
    await fail((await app.init()).get(LockManager));
  },
};

// Node reports the failure of a top-level `await` in another way.
void KINDS[kind!]!();
