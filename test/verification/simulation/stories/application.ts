import type { Type } from '@nestjs/common';
import { Cron, type CronOptions } from '@nestjs/schedule';
import type { Build } from './build.js';
import type { GlobalClock } from './global-clock.js';
import type { Call, Life } from './observations.js';
import type { Scenario } from './scenarios.js';
import { hasTime, type Story } from './story.js';

export const TENANTS = ['a', 'b', 'c'];
/** How long a loop takes to get to its next tenant. The clock does not jump over such a short time. */
const BETWEEN_CALLS_MS = 400;

/** The code of one instance. The world does its work. */
export interface Application {
  readonly build: Build;
  readonly story: Story;
  readonly scenario: Scenario;
  readonly clock: GlobalClock;
  readonly life: Life;
  work(time: Date, signal: AbortSignal, call?: Call): Promise<void>;
  /** Can throw, as a query for the next tenant does. */
  findNextTenant(): void;
}

export function defineProviders(application: Application): Type[] {
  const { story, scenario, life } = application;
  const job = scenario.isLoop ? defineLoop(application) : defineMethod(application);
  const named = Object.defineProperty(job, 'name', { value: life.className });
  return story.startupMs > 0 ? [named, defineStartup(application)] : [named];
}

function defineMethod({ build, story, life, work }: Application): Type {
  const { LockSignal, ScheduledTime, WithLock } = build;
  const catchUp = story.family.catchUps[life.mode];
  class Job {
    @Cron(life.schedule.cron, toCronOptions(life))
    @WithLock('job', catchUp ? { catchUp } : {})
    async run(@ScheduledTime() time?: Date, @LockSignal() signal?: AbortSignal): Promise<void> {
      await work(time!, signal!);
    }
  }
  return Job;
}

/** Goes on after the error of a tenant, as the loop in the guide does. */
function defineLoop({ build, story, scenario, clock, life, work, findNextTenant }: Application): Type {
  const { LockSignal, ScheduledTime, WithLock } = build;
  const catchUp = story.family.catchUps[life.mode];
  // Instances begin with different tenants, so one can come to a call in which another has crashed.
  const tenants = TENANTS.map((_, index) => TENANTS[(index + life.id) % TENANTS.length]!);
  class Job {
    @Cron(life.schedule.cron, { ...toCronOptions(life), name: 'tenants' })
    async visitTenants(): Promise<void> {
      if (scenario.mutation === 'ignored repeat' && !hasTime(life.schedule, clock.now - (clock.now % 1000))) return;
      const loopFrom = clock.now;
      try {
        for (const tenant of tenants) {
          await this.run({ tenant, loopFrom }).catch(() => undefined);
          await clock.sleep(BETWEEN_CALLS_MS);
          if (tenant === tenants[0]) findNextTenant();
        }
      } catch (error) {
        if (scenario.mutation !== 'hidden loop error') throw error;
      }
    }

    @WithLock('tenant:{0.tenant}', { oncePerTick: true, ...(catchUp && { catchUp }) })
    async run(call: Call, @ScheduledTime() time?: Date, @LockSignal() signal?: AbortSignal): Promise<void> {
      await work(time!, signal!, call);
    }
  }
  return Job;
}

function defineStartup({ story, scenario, clock }: Application): Type {
  return class Startup {
    async onApplicationBootstrap(): Promise<void> {
      if (scenario.mutation !== 'hidden startup') await clock.sleep(story.startupMs);
    }
  };
}

function toCronOptions({ schedule, isDisabled }: Life): CronOptions {
  return { timeZone: schedule.zone ?? 'UTC', disabled: isDisabled };
}
