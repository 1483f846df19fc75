import { Inject, Module } from '@nestjs/common';
import { ModulesContainer } from '@nestjs/core';
import { toGraphQLError } from '../errors/application-filters.js';
import { ApplicationShutdown } from './application-shutdown.js';
import { runQueueJob } from '../calls/queue-jobs.js';
import { EarlyBinder } from './early-binder.js';
import { moveToEnd } from '../internals/container.js';
import { mapResolverErrors } from '../internals/graphql-resolvers.js';
import { HOOK_ORDER_CHECK } from '../internals/hook-order-check.js';
import { observeEmitters } from '../internals/listeners.js';
import { wrapProcessors } from '../internals/queue-workers.js';
import { SchedulerObserver } from '../internals/scheduler.js';
import { checkInternals } from '../internals/startup-check.js';
import { LeaderElections } from './leader-elections.js';
import { hasListenerWhoseErrorsEscape } from '../lock-explorer.js';
import { StartupWarnings } from './startup-warnings.js';

/**
 * An application has two modules whose hooks run before and after all others. Both have the same shutdown hooks, because
 * their order depends on the version of Nest.
 */
abstract class ShutdownHooks {
  constructor(
    @Inject(ApplicationShutdown) protected readonly shutdown: ApplicationShutdown,
    @Inject(ModulesContainer) protected readonly modules: ModulesContainer,
    @Inject(LeaderElections) protected readonly elections: LeaderElections,
    @Inject(StartupWarnings) protected readonly warnings: StartupWarnings,
  ) {
    moveToEnd(modules, LockFirstHooksModule, 'startsFirst');
    moveToEnd(modules, LockLastHooksModule, 'startsLast');
  }

  onModuleDestroy(): Promise<void> {
    return this.shutdown.begin();
  }

  /** One of the two modules has this hook before all other modules, and the other one after them. */
  onApplicationShutdown(signal?: string): Promise<void> {
    return this.shutdown.hasDrained ? this.shutdown.close(signal) : this.shutdown.drain();
  }
}

@Module({
  providers: [
    ApplicationShutdown,
    SchedulerObserver,
    LeaderElections,
    StartupWarnings,
    EarlyBinder,
    ...HOOK_ORDER_CHECK,
  ],
  exports: [ApplicationShutdown, SchedulerObserver, LeaderElections, StartupWarnings],
})
class LockFirstHooksModule extends ShutdownHooks {
  onModuleInit(): void {
    checkInternals(this.modules);
    mapResolverErrors(this.modules, toGraphQLError);
    if (hasListenerWhoseErrorsEscape(this.modules.values())) observeEmitters(this.modules);
    this.shutdown.setStartingUp(true);
    this.shutdown.watchRequests();
    wrapProcessors(this.modules.values(), runQueueJob);
    this.shutdown.watchExit();
  }
}

@Module({ imports: [LockFirstHooksModule], exports: [LockFirstHooksModule] })
export class LockLastHooksModule extends ShutdownHooks {
  onApplicationBootstrap(): Promise<void> {
    this.shutdown.setStartingUp(false);
    this.warnings.applicationStarted();
    return this.elections.start();
  }
}
