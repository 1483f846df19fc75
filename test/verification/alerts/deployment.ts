import { jest } from '@jest/globals';
import { Logger, type INestApplicationContext, type Type } from '@nestjs/common';
import { ScheduleModule } from '@nestjs/schedule';
import { Test } from '@nestjs/testing';
import { metrics } from '@opentelemetry/api';
import { PrometheusExporter, PrometheusSerializer } from '@opentelemetry/exporter-prometheus';
import { MeterProvider } from '@opentelemetry/sdk-metrics';
import { DistributedLockModule, LockManager, MemoryStore, type LockStore } from 'nestjs-fenced-lock';
import { FaultyStore, ManualRuntime, type StoreFault, type StoreMethod } from 'nestjs-fenced-lock/testing';
import { systemRuntime } from '../../../lib/common/runtime.js';
import { QuarantineLog } from '../../../lib/stores/redis/node/quarantine-log.js';
import { toDefaultSettings } from '../../../lib/locks/lock.options.js';
import { toNodeTimes } from '../../../lib/stores/redis/open-redlock.js';
import { RedlockStore } from '../../../lib/stores/redis/redlock.store.js';
import { withMethods } from '../../support/locks/manual-locks.js';
import { onTestFinished } from '../../support/on-test-finished.js';
import { DUE } from '../../support/locks/job-application.js';
import { promisedNode } from '../../unit/stores/redis/promised.js';
import { Prometheus } from './prometheus.js';

export interface Instance {
  readonly name: string;
  readonly app: INestApplicationContext;
  readonly locks: LockManager;
  readonly store: FaultyStore;
  readonly exporter: PrometheusExporter;
}

/** Instances of a Nest application with fake timers, on one store, which Prometheus scrapes. It begins 21 s before `DUE`. */
export class Deployment {
  readonly memory = new MemoryStore();
  readonly prometheus: Prometheus;
  /** The warnings and errors in the logs of all instances. */
  readonly warnings: string[] = [];
  readonly #running = new Set<Instance>();
  readonly #started: Instance[] = [];
  #untilScrapeMs = 0;

  constructor(scrapeIntervalMs = 5000) {
    this.prometheus = new Prometheus(scrapeIntervalMs);
    jest.useFakeTimers({
      now: Number(DUE) - 21_000,
      doNotFake: ['nextTick', 'queueMicrotask', 'setImmediate', 'clearImmediate'],
    });
    // The pauses between attempts are random.
    const { random } = new ManualRuntime();
    jest.spyOn(systemRuntime.random, 'fraction').mockImplementation(() => random.fraction());
    jest.spyOn(Logger.prototype, 'debug').mockReturnValue();
    for (const level of ['error', 'warn'] as const)
      jest.spyOn(Logger.prototype, level).mockImplementation((line) => void this.warnings.push(String(line)));
    onTestFinished(async () => {
      await Promise.all([...this.#started.map(({ app }) => app.close()), jest.advanceTimersByTimeAsync(11_000)]);
      metrics.disable();
      jest.useRealTimers();
      jest.restoreAllMocks();
    });
  }

  async start(providers: Type[], inner: LockStore = this.memory): Promise<Instance> {
    // Each process has its own metrics.
    const exporter = new PrometheusExporter({ preventServerStart: true });
    metrics.disable();
    metrics.setGlobalMeterProvider(new MeterProvider({ readers: [exporter] }));
    const store = new FaultyStore(inner);
    const imports = [ScheduleModule.forRoot(), DistributedLockModule.forRoot({ store, telemetry: true })];
    const app = await Test.createTestingModule({ imports, providers }).compile();
    await app.enableShutdownHooks(['SIGTERM']).init();
    const instance = { name: `pod-${this.#started.length}`, app, locks: app.get(LockManager), store, exporter };
    this.#started.push(instance);
    this.#running.add(instance);
    return instance;
  }

  async startThree(providers: Type[], createStore?: () => LockStore): Promise<[Instance, Instance, Instance]> {
    const start = (): Promise<Instance> => this.start(providers, createStore?.());
    return [await start(), await start(), await start()];
  }

  async stop(instance: Instance): Promise<void> {
    let isClosed = false;
    void instance.app.close().then(() => (isClosed = true));
    do await this.pass(0.1);
    while (!isClosed);
    this.#running.delete(instance);
  }

  /** From now on, the instance reaches neither the store nor Prometheus. */
  crash(instance: Instance): void {
    this.#running.delete(instance);
    this.fail(instance, 'hang');
  }

  fail({ store }: Instance, fault: StoreFault): void {
    for (const method of Object.keys(store.calls)) store.fail(method as StoreMethod, fault);
  }

  /** Lets time pass, with the scrapes that are due. */
  async pass(seconds: number): Promise<void> {
    for (let leftMs = seconds * 1000; leftMs > 0;) {
      const stepMs = Math.min(leftMs, this.#untilScrapeMs);
      await jest.advanceTimersByTimeAsync(stepMs);
      leftMs -= stepMs;
      this.#untilScrapeMs -= stepMs;
      if (this.#untilScrapeMs === 0) await this.#scrape();
    }
  }

  /** Calls `work` once a second. */
  async repeat(seconds: number, work: () => Promise<unknown>): Promise<void> {
    for (let second = 0; second < seconds; second++) {
      work().catch(() => undefined);
      await this.pass(1);
    }
  }

  /** Returns a store that is Redlock on three new nodes until their quarantine ends, and the shared one afterwards. */
  onNewNodes(quarantineEndsAt: number): LockStore {
    const log = (line: string): void => void this.warnings.push(line);
    const quarantineLog = new QuarantineLog(3, systemRuntime.clock, log);
    const leftMs = (): number => quarantineEndsAt - Date.now();
    const nodes = ['a', 'b', 'c'].map((name) => {
      quarantineLog.found(name, leftMs());
      return promisedNode(name, async () => ({ status: 'quarantined', remainingMs: leftMs() }));
    });
    quarantineLog.endStartup();
    const redlock = new RedlockStore(nodes, { ...toNodeTimes(toDefaultSettings({})), log }, systemRuntime);
    const current = (): RedlockStore | MemoryStore => (leftMs() > 0 ? redlock : this.memory);
    return withMethods(this.memory, {
      acquire: (...args) => current().acquire(...args),
      isDone: (...args) => current().isDone(...args),
    });
  }

  async #scrape(): Promise<void> {
    const outputs = new Map<string, string>();
    for (const { name, exporter } of this.#running) {
      const { resourceMetrics, errors } = await exporter.collect();
      if (errors.length > 0) throw errors[0];
      outputs.set(name, new PrometheusSerializer().serialize(resourceMetrics));
    }
    this.prometheus.addScrape(outputs);
    this.#untilScrapeMs = this.prometheus.intervalMs;
  }
}
