import type { HttpAdapterHost, ModulesContainer } from '@nestjs/core';
import type { Server } from 'node:http';
import { waitAtMost } from '../../common/promises.js';
import { systemRuntime } from '../../common/runtime.js';
import { currentTick } from '../../jobs/job.js';
import type { Shutdown } from '../../locks/shutdown/shutdown.js';
import { OpenRequests } from '../http/open-requests.js';
import { findQueueJob } from '../calls/queue-jobs.js';
import { watchExit } from './exit-warning.js';
import { instancesOf } from '../internals/container.js';
import { onMicroservice } from '../internals/microservices.js';
import { closeQueueWorker, isQueueProcessor } from '../internals/queue-workers.js';
import { isStartedInWatchMode } from '../internals/watch-mode.js';
import { LateRefusals } from './late-refusals.js';
import { hasRouteWithOnce, lockedMethodsOf } from '../lock-explorer.js';
import { createLogger } from '../logger.js';
import { currentDelivery } from '../messages/delivery.js';
import { MessageServer } from '../messages/message-server.js';

const logger = createLogger('DistributedLockModule');

/** `docker stop` kills a process after 10 s, and the hooks of the application need a part of that time. */
export const DEFAULT_TIMEOUT_MS = 7000;

/**
 * Runs the steps of `Shutdown` for all lock managers of an application, around the hooks of all other modules:
 *
 * 1. before the first `onModuleDestroy`, where many database clients close
 * 2. before the first `onApplicationShutdown`, where Nest's database modules close
 * 3. after the last `onApplicationShutdown`, when no consumer delivers work any more
 */
export class ApplicationShutdown {
  private readonly timeouts = new Map<Shutdown, number>();
  /** How long the first step may delay the hooks. A `shutdownTimeout` instead gives each call its own time. */
  private longestDelayMs: number | undefined = DEFAULT_TIMEOUT_MS;
  private readonly isInWatchMode = isStartedInWatchMode();
  private readonly requests = new OpenRequests();
  private readonly messageServers: MessageServer[] = [];
  private readonly exitWatches: (() => void)[] = [];
  private readonly startup = { isRunning: false };
  private readonly lateRefusals = new LateRefusals();
  private begun: Promise<void> | undefined;

  constructor(
    private readonly modules: ModulesContainer,
    private readonly http: HttpAdapterHost,
  ) {
    onMicroservice(modules, (microservice, server) => {
      this.messageServers.push(new MessageServer(server, () => this.longestTimeoutMs));
      const close = microservice.close.bind(microservice);
      // A microservice closes its server before the first hook.
      microservice.close = (...args) => this.begin().then(() => close(...args));
    });
  }

  /** Two lock modules of a test can share a manager. Then the shorter timeout counts. */
  add(shutdown: Shutdown, timeoutMs: number | undefined): void {
    this.timeouts.set(shutdown, Math.min(timeoutMs ?? DEFAULT_TIMEOUT_MS, this.timeouts.get(shutdown) ?? Infinity));
    if (timeoutMs !== undefined) this.longestDelayMs = undefined;
    const { requests, startup } = this;
    shutdown.attach({
      get isStartingUp() {
        return startup.isRunning;
      },
      // The option promises that the signal of each call aborts.
      interruptsRequests: timeoutMs !== undefined || shutdown.host?.interruptsRequests === true,
      callStarted() {
        requests.useContext();
        currentDelivery()?.usesLock();
      },
      isScheduled: () => currentTick.getStore() !== undefined,
      isCallerTooLate: () => currentDelivery()?.isTooLate ?? false,
      findAwaitedWork: () => currentTick.getStore()?.tick.awaited ?? findQueueJob() ?? requests.find(),
      waitEnded: (key) => this.lateRefusals.waitEnded(key),
      delayRefusal: (key) => this.lateRefusals.delay(key),
    });
  }

  /** Call this when the application is initialized. One that a test only compiles needs no watch. */
  watchExit(): void {
    for (const shutdown of this.timeouts.keys()) this.exitWatches.push(watchExit(shutdown));
  }

  /** Call this when the HTTP server exists, before it listens. */
  watchRequests(): void {
    const { server } = this;
    // A test can replace the adapter, and a serverless one has no such server.
    if (typeof server?.prependListener !== 'function') return;
    this.requests.watch(server);
    // Such a route must tell its own status from that of an interceptor, also in its first request.
    if (hasRouteWithOnce(this.modules.values())) this.requests.useContext();
  }

  setStartingUp(isStartingUp: boolean): void {
    this.startup.isRunning = isStartingUp;
  }

  /** Each call waits for the same work. A failure is only logged, because the hooks of the application must still run. */
  begin(): Promise<void> {
    if (this.begun) return this.begun;
    let settle!: (step: Promise<void>) => void;
    // The promise must exist first, because a leader that steps down can close the application again.
    this.begun = new Promise((resolve) => (settle = resolve));
    settle(this.stopWork().catch((error: unknown) => logger.error(error)));
    return this.begun;
  }

  private async stopWork(): Promise<void> {
    const { hasTasks } = this;
    // The next process needs the port already.
    if (hasTasks && this.isInWatchMode) this.server?.close();
    const ended = Promise.all([...this.timeouts].map(([shutdown, timeoutMs]) => shutdown.begin(timeoutMs)));
    const allEnded = Promise.all([ended, this.closeQueueWorkers(hasTasks), this.stopMessages(ended)]);
    await (this.longestDelayMs === undefined ? allEnded : waitAtMost(systemRuntime, this.longestDelayMs, allEnded));
  }

  async drain(): Promise<void> {
    const workers = this.hasTasks ? this.closeQueueWorkers(true) : undefined;
    await Promise.all([workers, ...[...this.timeouts.keys()].map((shutdown) => shutdown.drain())]);
  }

  /** @param signal the signal that has started the shutdown, after which Nest ends the process */
  async close(signal: string | undefined): Promise<void> {
    const closed = Promise.all([...this.timeouts].map(([shutdown, timeoutMs]) => shutdown.close(timeoutMs)));
    if (signal !== undefined) this.lateRefusals.startDelaying([...this.timeouts.keys()], closed);
    await closed;
    this.lateRefusals.logCalls();
    for (const endWatch of this.exitWatches.splice(0)) endWatch();
  }

  get longestTimeoutMs(): number {
    return Math.max(0, ...this.timeouts.values());
  }

  get hasTasks(): boolean {
    return [...this.timeouts.keys()].some(({ hasTasks }) => hasTasks);
  }

  private get server(): Server | undefined {
    return this.http.httpAdapter?.getHttpServer() as Server | undefined;
  }

  /**
   * `@nestjs/bullmq` closes its workers in a shutdown hook, and which one depends on its version. While the shutdown waits
   * before that hook, they would keep fetching jobs, which then lose their database.
   */
  private async closeQueueWorkers(isDelayed: boolean): Promise<void> {
    const processors = instancesOf(this.modules.values()).filter(isQueueProcessor);
    const closed = processors.filter((each) => isDelayed || lockedMethodsOf(each).length > 0).map(closeQueueWorker);
    if (closed.length === 0) return;
    await waitAtMost(systemRuntime, this.longestTimeoutMs, Promise.allSettled(closed));
    // A job that arrived in the last moment may have started further work, such as an event handler.
    await this.waitForPresentTasks();
  }

  private async stopMessages(workEnded: Promise<unknown>): Promise<void> {
    const stopped = await Promise.all(this.messageServers.map((server) => server.beginShutdown(workEnded)));
    if (stopped.includes(true)) await this.waitForPresentTasks();
  }

  private waitForPresentTasks(): Promise<unknown> {
    return Promise.all([...this.timeouts.keys()].map((shutdown) => shutdown.waitForPresentTasks()));
  }
}
