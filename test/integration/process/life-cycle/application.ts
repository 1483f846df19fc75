import { Controller, Get, Module, type DynamicModule, type LoggerService, type Type } from '@nestjs/common';
import { Interval, ScheduleModule } from '@nestjs/schedule';
import type * as Locks from 'nestjs-fenced-lock';
import { EventEmitter, once } from 'node:events';
import { writeSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';

const HOOKS = [
  'onModuleInit',
  'onApplicationBootstrap',
  'onModuleDestroy',
  'beforeApplicationShutdown',
  'onApplicationShutdown',
] as const;

export type Hook = (typeof HOOKS)[number];

/** Writes at once, because a signal can end the process. */
export function note(line: string): void {
  writeSync(1, `${line}\n`);
}

export function noteOutcome(name: string, promise: Promise<unknown>): Promise<void> {
  return promise.then(
    () => note(`${name}: done`),
    (error: Error) => note(`${name}: ${error.name}`),
  );
}

const shutdowns = new EventEmitter();

/** Resolves when the next shutdown begins to wait for locked work. */
export function shutdownWaits(): Promise<unknown> {
  return once(shutdowns, 'waits');
}

export const logger: LoggerService = {
  log: (message) => String(message).startsWith('Waiting up to') && shutdowns.emit('waits'),
  // Nest 10 logs that warning if the machine is busy.
  warn: (message) => /ms to serialize/.test(message) || note(`warning: ${String(message)}`),
  error: (message) => note(`error: ${String(message)}`),
};

export interface Options {
  /** Distinguishes the applications, or the lock managers, of one process. */
  readonly name?: string;
  /** Runs in each hook of the feature module. */
  readonly inHook?: (hook: Hook) => unknown;
  readonly hasScheduler?: boolean;
}

export interface Application {
  readonly module: Type;
  /** Resolves when a locked call has begun, which outlasts `until`. By default, that is the start of a shutdown. */
  startWork(until?: Promise<unknown>): Promise<void>;
  /** Resolves when the scheduler has called a locked method. */
  readonly jobHasRun: Promise<void>;
}

/** Returns an application that notes each hook, each locked call, each leadership, and the end of its lock store. */
export function defineApplication(locks: typeof Locks, options: Options = {}): Application {
  const { name = 'main', inHook, hasScheduler = true } = options;
  const manager = { manager: name };
  const instances: Work[] = [];
  let hookCalls = 0;
  let onJob: () => void;

  class Store extends locks.MemoryStore {
    async close(): Promise<void> {
      // Two copies of the package in one application close their stores in no fixed order, so the line has no name.
      note('store closed');
    }
  }

  class Work {
    constructor() {
      instances.push(this);
    }

    @locks.WithLock('work', manager)
    async run(onStart: () => void, until: Promise<unknown>): Promise<void> {
      onStart();
      await until;
      // A shutdown that doesn't wait gets the time to show that.
      await sleep(100);
      note(`${name} work ended`);
    }

    @Interval(50)
    @locks.WithLock('job', manager)
    async poll(): Promise<void> {
      onJob();
    }
  }

  @locks.LeaderElection('leader', manager)
  class Leader {
    onLeadershipAcquired(): void {
      note(`${name} leads`);
    }
  }

  @Controller()
  class Routes {
    @Get()
    @locks.WithLock('route', manager)
    async get(): Promise<void> {
      process.emit('message', 'request', undefined);
      await once(shutdowns, 'work settled');
      note(`${name} request ended`);
    }
  }

  /** Its provider comes from a factory, so that Nest can't inject the lock manager. */
  function moduleWithHooks(place: string, metadata: Omit<DynamicModule, 'module'> = {}): DynamicModule {
    class Hooks {
      // Before Nest 12, a second `close()` runs its hooks beside those of the first, so each call has its own key.
      @locks.WithLock('hook {0}', manager)
      async call(_id: number): Promise<void> {}
    }
    for (const hook of HOOKS) {
      async function run(this: Hooks, signal = 'no signal'): Promise<void> {
        await noteOutcome(`${name} ${place} ${hook}, ${signal}, locked call`, this.call(hookCalls++));
        if (place === 'feature') await inHook?.(hook);
      }
      Object.assign(Hooks.prototype, { [hook]: run });
    }
    // Nest 10 identifies a module by its name.
    const module = Object.defineProperty(class {}, 'name', { value: `${name} ${place}` });
    return { module, ...metadata, providers: [{ provide: Hooks, useFactory: () => new Hooks() }] };
  }

  @Module({
    imports: [
      moduleWithHooks('early global', { global: true }),
      ...(hasScheduler ? [ScheduleModule.forRoot()] : []),
      locks.DistributedLockModule.forRoot({ name, store: new Store() }),
      moduleWithHooks('feature', { imports: [moduleWithHooks('nested')] }),
      moduleWithHooks('late global', { global: true }),
    ],
    providers: [Work, Leader],
    controllers: [Routes],
  })
  class Root {
    onApplicationBootstrap(): void {
      note(`${name} root started`);
    }

    onApplicationShutdown(): void {
      note(`${name} root shut down`);
    }
  }

  return {
    module: Root,
    startWork: (until = shutdownWaits()) =>
      new Promise((resolve) => {
        void noteOutcome(`${name} work`, instances[0]!.run(resolve, until)).then(() => shutdowns.emit('work settled'));
      }),
    jobHasRun: new Promise((resolve) => (onJob = resolve)),
  };
}
