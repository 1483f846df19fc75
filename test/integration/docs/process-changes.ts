/** Runs in a process of its own, and tells what the package has changed there since the last look. */
import 'reflect-metadata';
import { BullModule, Processor, WorkerHost } from '@nestjs/bullmq';
import { Controller, Get, Module, Sse, type ModuleMetadata } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { MessagePattern } from '@nestjs/microservices';
import { FastifyAdapter } from '@nestjs/platform-fastify';
import { globSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { EMPTY, type Observable } from 'rxjs';

const modules = fileURLToPath(new URL('../../../node_modules/', import.meta.url));
const EXCLUDED = ['**/node_modules/**', '**/test/**'];
const files = globSync('**/*.js', { cwd: `${modules}@nestjs/core`, exclude: EXCLUDED });
const packages = [
  ...files.map((file) => `${modules}@nestjs/core/${file}`),
  `${modules}fastify/lib/reply.js`,
  ...['@nestjs/common', '@nestjs/microservices', 'bullmq', 'rxjs', 'node:async_hooks', 'node:http'],
];

/** By the name that the manual uses. */
const owners = new Map<object, string>();
for (const exported of await Promise.all(packages.map((name) => import(name)))) {
  for (const [name, value] of Object.entries<any>(exported)) {
    if (Object(value) !== value) continue;
    const label = typeof value === 'function' ? value.name : name;
    for (const owner of [value, value.prototype]) if (owner) owners.getOrInsert(owner, label);
  }
}

function readProcess(): Map<string, unknown> {
  const state = new Map<string, unknown>();
  for (const [owner, label] of owners) {
    for (const key of Reflect.ownKeys(owner)) {
      const { value } = Object.getOwnPropertyDescriptor(owner, key)!;
      if (typeof value === 'function' || String(key).includes('fenced-lock'))
        state.set(`${label}.${String(key)}`, value);
    }
  }
  // The test itself listens for messages.
  for (const event of process.eventNames().filter((name) => name !== 'message'))
    state.set(String(event), process.listenerCount(event));
  return state;
}

let before = readProcess();

function readChanges(): string[] {
  const [earlier, now] = [before, (before = readProcess())];
  return [...now].flatMap(([name, value]) => (Object.is(earlier.get(name), value) ? [] : name)).sort();
}

const { DistributedLockModule, LockManager, MemoryStore, WithLock } = await import('../../../lib/index.js');
const options = { logger: false } as const;
const open: { close(): Promise<void> }[] = [];

@Module({})
class AppModule {}

function rootWith({ imports = [], ...metadata }: ModuleMetadata = {}) {
  const locks = DistributedLockModule.forRoot({ store: new MemoryStore() });
  return { module: AppModule, imports: [locks, ...imports], ...metadata };
}

async function start(metadata?: ModuleMetadata) {
  const app = await NestFactory.create(rootWith(metadata), new FastifyAdapter(), options);
  open.push(app);
  return app.init();
}

let locks: InstanceType<typeof LockManager>;

const STEPS = {
  import: () => undefined,

  async start() {
    locks = (await start()).get(LockManager);
  },

  lock: () => locks.acquire('taken'),

  refusal: () => locks.tryAcquire('taken'),

  lockedRoute() {
    @Controller()
    class Orders {
      @Get()
      @WithLock('order')
      async pay(): Promise<void> {}
    }
    return start({ controllers: [Orders] });
  },

  eventStream() {
    @Controller()
    class Prices {
      @Sse()
      follow(): Observable<never> {
        return EMPTY;
      }
    }
    return start({ controllers: [Prices] });
  },

  async withoutHttp() {
    open.push(await NestFactory.createApplicationContext(rootWith(), options));
  },

  async messages() {
    @Controller()
    class Messages {
      @MessagePattern('pay')
      pay(): void {}
    }
    (await start({ controllers: [Messages] })).connectMicroservice({});
  },

  queue(url: string) {
    @Processor('exports')
    class Exports extends WorkerHost {
      async process(): Promise<void> {}
    }
    const imports = [BullModule.forRoot({ connection: { url } }), BullModule.registerQueue({ name: 'exports' })];
    return start({ imports, providers: [Exports] });
  },
};

export async function changesOf(step: keyof typeof STEPS, redisUrl: string): Promise<string[]> {
  await STEPS[step](redisUrl);
  const symbols = Object.getOwnPropertySymbols(process).map(String);
  return [...readChanges(), ...symbols.filter((name) => step === 'import' && name.includes('fenced-lock'))];
}

export async function close(): Promise<void> {
  await locks.forceRelease('taken');
  await locks.shutdown(10);
  for (const app of open) await app.close();
}
