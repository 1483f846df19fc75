import { Inject, Injectable } from '@nestjs/common';
import { HttpAdapterHost, ModulesContainer } from '@nestjs/core';
import type { Server } from 'node:http';
import { waitAtMost } from '../common/promises.js';
import { systemRuntime } from '../common/runtime.js';
import type { Shutdown } from '../locks/shutdown.js';
import { instancesOf } from './internals/container.js';
import { closeQueueWorker, isQueueProcessor } from './internals/queue-workers.js';
import { isOrchestrator } from './internals/scheduler.js';
import { lockedMethodsOf } from './lock-explorer.js';

/**
 * Runs the steps of `Shutdown` for all lock managers of an application, around the hooks of all other modules:
 *
 * 1. before the first `onModuleDestroy`, where many database clients close
 * 2. before the first `onApplicationShutdown`, where Nest's database modules close
 * 3. after the last `onApplicationShutdown`, when no consumer delivers work any more
 */
@Injectable()
export class ApplicationShutdown {
  private readonly timeouts = new Map<Shutdown, number>();
  private hasBegun = false;
  private hasDrained = false;

  constructor(
    @Inject(ModulesContainer) private readonly modules: ModulesContainer,
    @Inject(HttpAdapterHost) private readonly http: HttpAdapterHost,
  ) {}

  /** Two lock modules of a test can share a manager. Then the shorter timeout counts. */
  add(shutdown: Shutdown, timeoutMs: number): void {
    this.timeouts.set(shutdown, Math.min(timeoutMs, this.timeouts.get(shutdown) ?? Infinity));
  }

  setStartingUp(isStartingUp: boolean): void {
    for (const shutdown of this.timeouts.keys()) shutdown.isStartingUp = isStartingUp;
  }

  async begin(): Promise<void> {
    if (this.hasBegun) return;
    this.hasBegun = true;
    const { hasWork } = this;
    if (hasWork) this.freePort();
    const ended = [...this.timeouts].map(([shutdown, timeoutMs]) => shutdown.begin(timeoutMs));
    await Promise.all([...ended, this.closeQueueWorkers(hasWork)]);
  }

  /** The first call runs the second step, and the next one the third. */
  async continue(): Promise<void> {
    if (this.hasDrained) {
      await Promise.all([...this.timeouts].map(([shutdown, timeoutMs]) => shutdown.close(timeoutMs)));
    } else {
      this.hasDrained = true;
      const workers = this.hasWork ? this.closeQueueWorkers(true) : undefined;
      await Promise.all([workers, ...[...this.timeouts.keys()].map((shutdown) => shutdown.drain())]);
    }
  }

  private get hasWork(): boolean {
    return [...this.timeouts.keys()].some(({ hasWork }) => hasWork);
  }

  /**
   * Nest closes workers in its last hook. While the shutdown waits, they would keep fetching jobs, which then lose their
   * database.
   */
  private async closeQueueWorkers(isDelayed: boolean): Promise<void> {
    const processors = instancesOf(this.modules.values()).filter(isQueueProcessor);
    const closed = processors.filter((each) => isDelayed || lockedMethodsOf(each).length > 0).map(closeQueueWorker);
    if (closed.length === 0) return;
    await waitAtMost(systemRuntime, Math.max(0, ...this.timeouts.values()), Promise.allSettled(closed));
    // A job that arrived in the last moment may have started further work, such as an event handler.
    await Promise.all([...this.timeouts.keys()].map((shutdown) => shutdown.waitForPresentWork()));
  }

  /**
   * `nest start --watch` starts the next process at once. But an application with `beforeApplicationShutdown`, as Terminus
   * has it, may want to serve requests until its load balancer has noticed the shutdown.
   */
  private freePort(): void {
    const mayKeepServing = (instance: object): boolean =>
      'beforeApplicationShutdown' in instance && !isOrchestrator(instance);
    if (instancesOf(this.modules.values()).some(mayKeepServing)) return;
    (this.http.httpAdapter?.getHttpServer() as Server | undefined)?.close();
  }
}
