import type { ModulesContainer } from '@nestjs/core';
import type { LockManager } from '../../manager/lock-manager.js';
import { logger } from '../call-logger.js';
import type { SchedulerObserver } from './internals/scheduler.js';
import { findJobs } from './job-discovery.js';

/** A process that neither listens nor has shutdown hooks may be a script. For this time, it starts no missed run. */
const LONGEST_SCRIPT_MS = 60_000;

interface JobApplication {
  readonly modules: ModulesContainer;
  readonly scheduler: SchedulerObserver;
  /** Whether the process listens, or has shutdown hooks. */
  readonly isKnownService: () => boolean;
}

/** Registers the jobs of one manager, and starts their monitor. The scheduler must have found its methods. */
export function startJobs(
  manager: LockManager,
  name: string | undefined,
  { modules, scheduler, isKnownService }: JobApplication,
): Promise<void> | undefined {
  const { scheduledJobs: jobs, context } = manager;
  const { clock } = context.runtime;
  const startedAt = clock.monotonic();
  const isService = (): boolean => isKnownService() || clock.monotonic() - startedAt >= LONGEST_SCRIPT_MS;
  scheduler.listeners.add({
    onTick: (scope) => jobs.loops.ticked(scope),
    onSwitch: () => jobs.monitor.schedulerChanged(),
  });
  jobs.start(
    {
      jobs: findJobs(jobs, modules.values(), scheduler.methods!, name),
      findCaller: (caller) => scheduler.findCaller(caller),
      listCallers: () => scheduler.listCallers(),
      isReady: () => !context.shutdown.isStartingUp && isService(),
    },
    logger,
  );
  return scheduler.afterMounting(() => jobs.checkZones());
}
