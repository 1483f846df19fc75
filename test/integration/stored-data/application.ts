import { Inject, Injectable, Module, type Type } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Cron, Interval, ScheduleModule, SchedulerRegistry } from '@nestjs/schedule';
import type { Lock, LockManager, WithLockDecoratorOptions } from '../../../lib/index.js';
import type { Contents } from './formats.js';
import { api, type Store } from './stores.js';

const HOURLY = '0 * * * *';
const AT_FOUR = '0 4 * * *';
const AT_HALF_PAST_FOUR = '30 4 * * *';
const DAY_MS = 86_400_000;

export interface Instance {
  readonly locks: LockManager;
  get<T>(provider: Type<T>): T;
  /** Does what the timer of an `@Interval` does when it is due, and resolves when the run has ended or was skipped. */
  fireInterval(name: string): Promise<void>;
  close(): Promise<void>;
}

/**
 * The work of all jobs.
 * @param call the class of the job, followed by the tenant in the loop
 */
export type Work = (call: string, scheduledAt: Date | undefined) => Promise<unknown>;

/** Without providers, this is the process of an operator, which has no job and so migrates none. */
export async function startInstance(store: Store, providers: Type[] = []): Promise<Instance> {
  @Module({ imports: [api.DistributedLockModule.forRoot(store.options()), ScheduleModule.forRoot()], providers })
  class AppModule {}
  const app = await NestFactory.createApplicationContext(AppModule, { logger: false, abortOnError: false });
  // Without them, the process may be a script, which catches up no runs.
  app.enableShutdownHooks(['SIGTERM']);
  return {
    locks: app.get(api.LockManager),
    get: (provider) => app.get(provider),
    fireInterval: (name) => app.get(SchedulerRegistry).getInterval(name)._onTimeout(),
    close: () => app.close(),
  };
}

/**
 * Returns the jobs of the application. Each is named after what happens to it in a dump.
 * @param nameOfHourly a deployment can rename a class
 */
export function createJobs(contents: Contents, work: Work, nameOfHourly = 'Hourly'): Type[] {
  const catchUp: WithLockDecoratorOptions = contents.hasCatchUp ? { catchUp: '55m' } : {};

  const loopOptions = { oncePerTick: true, ...(contents.hasRecords && catchUp) };
  const scheduledTime: ParameterDecorator = api.ScheduledTime();

  function job(name: string, schedule: string, options = catchUp, key = name.toLowerCase()): Type {
    class Job {
      @Cron(schedule, { timeZone: 'UTC' })
      @api.WithLock(key, options)
      async run(@scheduledTime time?: Date): Promise<void> {
        await work(name, time);
      }
    }
    return Object.defineProperty(Job, 'name', { value: name });
  }

  class Loop {
    @Cron(AT_FOUR, { timeZone: 'UTC' })
    async tick(): Promise<void> {
      for (const tenant of ['a', 'b', 'c']) await this.run(tenant).catch(() => undefined);
    }

    @api.WithLock('tenant:{0}', loopOptions)
    async run(tenant: string): Promise<void> {
      await work(`Loop ${tenant}`, undefined);
    }
  }

  class LongLoop {
    @Cron(AT_FOUR, { timeZone: 'UTC' })
    async tick(): Promise<void> {
      for (let shard = 1; shard <= 6; shard++) await this.run(shard).catch(() => undefined);
    }

    @api.WithLock('shard:{0}', loopOptions)
    async run(shard: number): Promise<void> {
      await work(`LongLoop ${shard}`, undefined);
    }
  }

  class LoopByHand {
    @Cron(AT_FOUR, { timeZone: 'UTC' })
    async tick(): Promise<void> {
      await this.run('x');
    }

    @api.WithLock('store:{0}', loopOptions)
    async run(store: string): Promise<void> {
      await work(`LoopByHand ${store}`, undefined);
    }
  }

  const jobs = [job(nameOfHourly, HOURLY, catchUp, 'hourly'), job('Failed', AT_FOUR), job('Lost', AT_FOUR)];
  jobs.push(job('Missed', AT_HALF_PAST_FOUR), Loop);
  if (contents.hasCatchUp) jobs.push(job('Resolved', AT_FOUR), job('Retried', AT_FOUR));
  if (contents.hasRecords) {
    jobs.push(job('Paused', AT_HALF_PAST_FOUR), job('GivenUp', HOURLY, { catchUp: { within: '55m', times: 'all' } }));
  }
  if (contents.hasRunDetails) jobs.push(job('ByHand', AT_FOUR));
  if (contents.hasClaims) {
    jobs.push(job('Held', AT_FOUR, { minHold: '2h' }), createInterval('Spaced', work));
    jobs.push(createCleanup(['files'], work), ...createSharedLoop(work));
  }
  if (contents.hasKeptErrors) {
    jobs.push(job('Doubted', AT_FOUR, {}), job('RetryDoubted', AT_FOUR, {}), job('RunInPause', AT_FOUR), LoopByHand);
  }
  if (contents.hasKeyHashes) jobs.push(createLongKeys(work));
  return contents.hasLongLoop ? [...jobs, LongLoop] : jobs;
}

export function createInterval(name: string, work: Work): Type {
  class Job {
    @Interval(name, DAY_MS)
    @api.WithLock(name.toLowerCase())
    async run(): Promise<void> {
      await work(name, undefined);
    }
  }
  return Object.defineProperty(Job, 'name', { value: name });
}

/** Returns a cron job without `@WithLock`, which takes each of these keys inside. */
export function createCleanup(keys: readonly string[], work: Work): Type {
  class Cleanup {
    constructor(@Inject(api.LockManager) private readonly locks: LockManager) {}

    @Cron(AT_FOUR, { timeZone: 'UTC' })
    async run(): Promise<void> {
      for (const key of keys) {
        await this.locks
          .withLock(key, () => work(`Cleanup ${key}`, undefined))
          .catch((error: Error) => work(`Cleanup ${key} ${error.name}`, undefined));
      }
    }
  }
  return Cleanup;
}

/** Returns a loop whose keys don't fit into the history. Its second call begins while the first one runs. */
function createLongKeys(work: Work): Type {
  class LongKeys {
    @Cron(AT_FOUR, { timeZone: 'UTC' })
    async tick(): Promise<void> {
      const begun = Promise.withResolvers<void>();
      const first = this.run('first', begun.resolve);
      await Promise.all([first, Promise.race([first, begun.promise]).then(() => this.run('second'))]);
    }

    @api.WithLock(`${'x'.repeat(300)}:{0}`, { oncePerTick: true, catchUp: '55m' })
    async run(call: string, onStart?: () => void): Promise<void> {
      onStart?.();
      await work(`LongKeys ${call}`, undefined);
    }
  }
  return LongKeys;
}

/** Returns two cron jobs that make the same calls at the same time, and the service that they call. */
function createSharedLoop(work: Work): Type[] {
  class Regions {
    @api.WithLock('region:{0}', { oncePerTick: true, catchUp: '55m' })
    async run(region: string, caller: string): Promise<void> {
      await work(`${caller} ${region}`, undefined);
    }
  }

  @Injectable()
  class Early {
    constructor(private readonly regions: Regions) {}

    @Cron(AT_FOUR, { timeZone: 'UTC' })
    async tick(): Promise<void> {
      for (const region of ['east', 'west']) await this.regions.run(region, 'Early');
    }
  }

  @Injectable()
  class Late {
    constructor(private readonly regions: Regions) {}

    @Cron(AT_FOUR, { timeZone: 'UTC' })
    async tick(): Promise<void> {
      for (const region of ['east', 'west']) {
        await work(`Late before ${region}`, undefined);
        await this.regions.run(region, 'Late');
      }
    }
  }

  return [Regions, Early, Late];
}

/** For `a:b` and `c`, each method locks an encoded key such as `report:a%3Ab:c`, and the plain one, `report:a:b:c`. */
export class Reports {
  @api.WithLock('report:{0}:{1}', { minHold: '2h' })
  async create(_id: string, _part: string): Promise<void> {}

  @api.WithLock('upload:{0}:{1}')
  async upload(_id: string, _part: string, @api.CurrentLock() lock?: Lock): Promise<string> {
    return lock!.transfer({ within: '2h' });
  }
}

/** Up to 0.9.5, the name of the work for `a:b` was `a%3Ab`, which is now that of another call. */
export class Mailer {
  @api.WithLock('mail', { once: '{0}', rememberFor: '1d' })
  async send(_id: string): Promise<string> {
    return 'ran';
  }
}
