import 'reflect-metadata';
import { Logger, Module, type INestApplicationContext } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { NestMicroservice, Transport } from '@nestjs/microservices';
import { ExpressAdapter } from '@nestjs/platform-express';
import { Test } from '@nestjs/testing';
import * as locks from 'nestjs-fenced-lock';
import { once } from 'node:events';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { defineApplication, logger, note, noteOutcome, shutdownWaits } from './application.js';
import type { Application, Hook, Options } from './application.js';

// Arguments: the name of a scenario, and a free port.

type Scenario = () => Promise<unknown>;

const NEST_OPTIONS = { logger, abortOnError: false };
// Nest 10 takes the port 0 for its default.
const TCP = { transport: Transport.TCP, options: { host: '127.0.0.1', port: Number(process.argv[3]) } } as const;

const define = (options?: Options): Application => defineApplication(locks, options);
const createHttp = ({ module }: Application) => NestFactory.create(module, new ExpressAdapter(), NEST_OPTIONS);
const compile = ({ module }: Application) =>
  Test.createTestingModule({ imports: [module] })
    .setLogger(logger)
    .compile();

function createContext({ module }: Pick<Application, 'module'>, options: object = {}) {
  return NestFactory.createApplicationContext(module, { ...NEST_OPTIONS, ...options });
}

function loadCommonJsCopy(): typeof locks {
  return createRequire(process.argv[1]!)('./locks.cjs');
}

async function closeDuringWork(app: INestApplicationContext, ...applications: Application[]): Promise<void> {
  for (const { jobHasRun } of applications) await jobHasRun;
  await applications[0]!.startWork();
  await noteOutcome('close', app.close());
}

async function sendSignal(): Promise<void> {
  process.kill(process.pid, 'SIGTERM');
  await sleep(10_000);
  note('The process has outlived the signal.');
}

async function twoApplications(first: Application, second: Application): Promise<void> {
  const apps = [await createContext(first), await createContext(second)];
  await closeDuringWork(apps[0]!, first);
  await closeDuringWork(apps[1]!, second);
}

async function closeMicroservice(): Promise<void> {
  const application = define();
  const app = await NestFactory.createMicroservice(application.module, { ...TCP, ...NEST_OPTIONS });
  await app.listen();
  await closeDuringWork(app, application);
}

function throwingIn(failing: Hook): Scenario {
  return async () => {
    const application = define({
      hasScheduler: false,
      inHook(hook) {
        if (hook === failing) throw new RangeError('broken hook');
      },
    });
    const app = await createHttp(application);
    await noteOutcome('init', app.init());
    // After a failed start, some versions of Nest reject `close()` before the shutdown begins.
    await application.startWork(Promise.resolve());
    await noteOutcome('close', app.close());
    await noteOutcome('second close', app.close());
  };
}

function signalIn(interrupted: Hook): Scenario {
  return async () => {
    const application: Application = define({
      async inHook(hook) {
        if (hook !== interrupted) return;
        await application.startWork(once(process, 'SIGTERM'));
        process.kill(process.pid, 'SIGTERM');
        await sleep(1000);
      },
    });
    await (await createHttp(application)).enableShutdownHooks().init();
    await sleep(10_000);
  };
}

export type ScenarioName = keyof typeof SCENARIOS;

const SCENARIOS = {
  async 'an HTTP application'() {
    const application = define();
    const app = await createHttp(application);
    await app.listen(0, '127.0.0.1');
    const hasBegun = once(process, 'message');
    const response = fetch(await app.getUrl(), { headers: { connection: 'close' } });
    await hasBegun;
    await closeDuringWork(app, application);
    note(`status ${(await response).status}`);
  },
  async 'a hybrid application'() {
    const application = define();
    const app = await createHttp(application);
    app.connectMicroservice(TCP);
    await app.startAllMicroservices();
    await app.listen(0, '127.0.0.1');
    await closeDuringWork(app, application);
  },
  'a microservice': closeMicroservice,
  async 'a microservice that is only initialized'() {
    const application = define({ hasScheduler: false });
    const app = await NestFactory.createMicroservice(application.module, { ...TCP, ...NEST_OPTIONS });
    await app.init();
    await application.startWork();
    await noteOutcome('close', app.close());
  },
  async 'a standalone application'() {
    const application = define();
    await closeDuringWork(await createContext(application), application);
  },
  async 'a testing module'() {
    const application = define();
    await closeDuringWork(await (await compile(application)).init(), application);
  },
  async 'the application of a testing module'() {
    const application = define();
    const module = await compile(application);
    await closeDuringWork(await module.createNestApplication().init(), application);
    await noteOutcome('close of the module', module.close());
  },
  'two applications': () => twoApplications(define({ name: 'first' }), define({ name: 'second' })),
  'an error in onModuleInit': throwingIn('onModuleInit'),
  'an error in onApplicationBootstrap': throwingIn('onApplicationBootstrap'),
  'an error in onModuleDestroy': throwingIn('onModuleDestroy'),
  'an error in beforeApplicationShutdown': throwingIn('beforeApplicationShutdown'),
  'an error in onApplicationShutdown': throwingIn('onApplicationShutdown'),
  async 'close() twice'() {
    const application = define();
    const app = await createContext(application);
    await closeDuringWork(app, application);
    await noteOutcome('second close', app.close());
  },
  async 'close() during close()'() {
    const application = define();
    const app = await createContext(application);
    await application.startWork();
    await noteOutcome('both calls', Promise.all([app.close(), shutdownWaits().then(() => app.close())]));
  },
  async 'a signal and close() of a hybrid application'() {
    const application = define();
    const app = await createHttp(application);
    app.connectMicroservice(TCP);
    await app.enableShutdownHooks().startAllMicroservices();
    await app.listen(0, '127.0.0.1');
    process.once('SIGTERM', () => void app.close());
    await application.startWork();
    await sendSignal();
  },
  async 'a microservice of a second @nestjs/core'() {
    // The query makes Node load the file again. Before Nest 12, the file is CommonJS, which has a further cache.
    const require = createRequire(process.argv[1]!);
    const file = join(require.resolve('@nestjs/core'), '../nest-application-context.js');
    delete require.cache[file];
    const { NestApplicationContext } = await import(`${file}?second`);
    Object.setPrototypeOf(NestMicroservice.prototype, NestApplicationContext.prototype);
    await closeMicroservice();
  },
  async 'close() before init()'() {
    const application = define();
    const app = await createHttp(application);
    await application.startWork();
    await noteOutcome('close', app.close());
  },
  async 'a signal'() {
    const application = define();
    (await createContext(application)).enableShutdownHooks();
    await application.startWork();
    await sendSignal();
  },
  'a signal in onModuleInit': signalIn('onModuleInit'),
  'a signal in onApplicationBootstrap': signalIn('onApplicationBootstrap'),
  async 'an instrument'() {
    const application = define();
    const isPlain = (instance: unknown): instance is object =>
      typeof instance === 'object' && instance !== null && !(instance instanceof Map);
    const instanceDecorator = (instance: unknown): unknown => (isPlain(instance) ? new Proxy(instance, {}) : instance);
    await closeDuringWork(await createContext(application, { instrument: { instanceDecorator } }), application);
  },
  'both copies in two applications': () =>
    twoApplications(define({ name: 'esm' }), defineApplication(loadCommonJsCopy(), { name: 'cjs' })),
  async 'both copies in one application'() {
    const applications = [define({ name: 'esm' }), defineApplication(loadCommonJsCopy(), { name: 'cjs' })];
    @Module({ imports: applications.map(({ module }) => module) })
    class Both {}
    await closeDuringWork(await createContext({ module: Both }), ...applications);
  },
} satisfies Record<string, Scenario>;

Logger.overrideLogger(logger);
void SCENARIOS[process.argv[2] as ScenarioName]();
