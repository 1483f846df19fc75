import { Inject, Module, type FactoryProvider } from '@nestjs/common';
import { HttpAdapterHost, LazyModuleLoader, ModulesContainer } from '@nestjs/core';
import { LeaderElections } from '../elections/leader-elections.js';
import { toGraphQLError } from '../errors/application-filters.js';
import { FEATURES } from '../features.js';
import { mapResolverErrors } from '../internals/graphql-resolvers.js';
import { HOOK_ORDER_CHECK } from '../internals/hook-order-check.js';
import { HookPhases } from '../internals/hook-phases.js';
import { checkInternals } from './startup-check.js';
import { SchedulerObserver } from '../schedule/internals/scheduler.js';
import { ApplicationShutdown } from './application-shutdown.js';
import { CloseCalls } from './close-calls.js';
import { oncePerApplication } from './once-per-application.js';
import { ReadyModules } from './ready-modules.js';
import { StartupWarnings } from './startup-warnings.js';

/** What all lock modules of an application share. */
const SHARED = [ApplicationShutdown, ReadyModules, SchedulerObserver, LeaderElections, StartupWarnings];

function provideShared(type: (typeof SHARED)[number]): FactoryProvider {
  return {
    provide: type,
    useFactory: oncePerApplication((modules, http: HttpAdapterHost) => new type(modules, http)),
    inject: [ModulesContainer, HttpAdapterHost],
  };
}

/** Has all that must happen before or after the hooks of all modules. Its own place among them doesn't matter. */
@Module({ providers: [...SHARED.map(provideShared), ...HOOK_ORDER_CHECK], exports: SHARED })
export class LockHooksModule {
  private readonly phases: HookPhases;

  constructor(
    @Inject(ModulesContainer) modules: ModulesContainer,
    @Inject(LazyModuleLoader) loader: LazyModuleLoader,
    @Inject(ReadyModules) readyModules: ReadyModules,
    @Inject(ApplicationShutdown) shutdown: ApplicationShutdown,
    @Inject(SchedulerObserver) scheduler: SchedulerObserver,
    @Inject(LeaderElections) elections: LeaderElections,
    @Inject(StartupWarnings) warnings: StartupWarnings,
  ) {
    const closeCalls = new CloseCalls(shutdown);
    const { unhandledRefusals } = shutdown;
    const failed = (error: unknown): void => unhandledRefusals.startFailed(error);
    this.phases = new HookPhases(modules, {
      onModuleInit: {
        failed,
        before: () => {
          scheduler.observe({ isLate: this.phases.isStartUnordered });
          readyModules.start(loader);
          checkInternals(modules);
          mapResolverErrors(modules, toGraphQLError);
          for (const feature of FEATURES) feature.observe?.(modules);
          shutdown.setStartingUp(true);
          shutdown.watchRequests();
          shutdown.watchProcess();
        },
      },
      onApplicationBootstrap: {
        failed,
        before: () => scheduler.checkDiscovery(),
        after: () => {
          shutdown.setStartingUp(false);
          unhandledRefusals.applicationStarted();
          warnings.applicationStarted();
          return elections.start();
        },
      },
      // The shutdown begins before its first hook, whichever that is, and a later hook can't overtake that step.
      onModuleDestroy: { before: () => closeCalls.started(), failed: () => closeCalls.failed() },
      beforeApplicationShutdown: { before: () => shutdown.begin(), failed: () => closeCalls.failed() },
      onApplicationShutdown: {
        before: (signal) => closeCalls.reachedLastHook(signal),
        after: (signal) => closeCalls.succeeded(signal),
        failed: () => closeCalls.failedInLastHook(),
      },
    });
  }

  onModuleInit(): Promise<void> {
    return this.phases.hookCalled('onModuleInit');
  }

  onApplicationBootstrap(): Promise<void> {
    return this.phases.hookCalled('onApplicationBootstrap');
  }

  onModuleDestroy(): Promise<void> {
    return this.phases.hookCalled('onModuleDestroy');
  }

  beforeApplicationShutdown(signal?: string): Promise<void> {
    return this.phases.hookCalled('beforeApplicationShutdown', signal);
  }

  onApplicationShutdown(signal?: string): Promise<void> {
    return this.phases.hookCalled('onApplicationShutdown', signal);
  }
}
