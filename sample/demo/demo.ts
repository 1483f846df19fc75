import { MemoryStore } from 'nestjs-fenced-lock';
import { BankServer } from './bank.js';
import { BrokenStore } from './broken-store.js';
import { openDatabase } from './database.js';
import { startInstance, startInstances, waitUntilReady, type Instance, type InstanceOptions } from './instances.js';
import { startPostgres, startRedisServers, type LocalRedis } from './local-servers.js';
import { Report, type Check } from './report.js';
import { billing } from './scenarios/billing.js';
import { frozenInstance } from './scenarios/frozen-instance.js';
import { interruptedBilling } from './scenarios/interrupted-billing.js';
import { redisOutage, skippedRedisOutage } from './scenarios/redis-outage.js';
import type { Scenario, ScenarioContext } from './scenarios/scenario.js';
import { tickets } from './scenarios/tickets.js';
import { transfers } from './scenarios/transfers.js';

export interface DemoSettings {
  /** Ends after a few billing runs instead of at Ctrl-C. */
  readonly once: boolean;
  /** Starts three Redis servers and a PostgreSQL for this run. */
  readonly startServers: boolean;
  /** Redis servers that run already. */
  readonly redisNodes: readonly string[];
  readonly databaseUrl: string | undefined;
  /** Grants every lock to everyone. The tests of the demo use it to see the checks fail. */
  readonly breakLock: boolean;
}

/** Starts servers and instances, runs the scenarios, and stops everything. */
export class Demo {
  private readonly report = new Report();
  private readonly cleanups: (() => Promise<unknown>)[] = [];
  private ownRedis: readonly LocalRedis[] = [];

  constructor(
    private readonly settings: DemoSettings,
    private readonly interrupted: AbortSignal,
  ) {}

  /** Returns whether all checks passed. */
  async run(): Promise<boolean> {
    const checks: Check[] = [];
    try {
      const context = await this.setUp();
      for (const scenario of this.scenarios) checks.push(...(await this.unlessInterrupted(scenario(context))));
      const untilInterrupted = this.settings.once ? undefined : this.interruption();
      const lastScenario = billing(context, untilInterrupted);
      checks.push(...(await (untilInterrupted ? lastScenario : this.unlessInterrupted(lastScenario))));
    } finally {
      for (const cleanUp of this.cleanups.reverse()) await cleanUp();
    }
    this.report.results(checks);
    return checks.every(({ passed }) => passed);
  }

  private get scenarios(): readonly Scenario[] {
    const scenarios = [tickets, transfers, frozenInstance, ...(this.settings.breakLock ? [] : [interruptedBilling])];
    if (this.ownRedis.length > 0) return [...scenarios, redisOutage(this.ownRedis)];
    return this.settings.redisNodes.length > 0 ? [...scenarios, skippedRedisOutage] : scenarios;
  }

  private async setUp(): Promise<ScenarioContext> {
    const { report, interrupted: signal } = this;
    const { startServers, breakLock } = this.settings;
    const redisNodes = startServers ? await this.startRedis() : this.settings.redisNodes;
    // Only instances in this process can share its PGlite.
    const databaseUrl = this.settings.databaseUrl ?? (redisNodes.length > 0 ? await this.startPostgres() : undefined);
    const database = await openDatabase(databaseUrl);
    this.cleanups.push(() => database.end());
    const bank = await BankServer.start();
    const started: Instance[] = [];
    this.cleanups.push(async () => {
      // The bank closes first, so that no instance waits for its response.
      await bank.close();
      await Promise.all(started.map((instance) => instance.close()));
    });

    const locks =
      redisNodes.length > 0 ? `three processes, Redlock over ${hosts(redisNodes)}` : 'one process, memory store';
    const databaseName = databaseUrl ? `PostgreSQL at ${hosts([databaseUrl])}` : 'PGlite';
    report.heading(
      'Three instances of a ticket shop',
      [locks, databaseName, ...(breakLock ? ['THE LOCK IS BROKEN ON PURPOSE'] : [])].join(' · '),
    );
    const options: InstanceOptions = {
      redisNodes,
      breakLock,
      database,
      databaseUrl,
      signal,
      memoryStore: breakLock ? new BrokenStore() : new MemoryStore(),
      bankUrl: bank.url,
      onLog: (instance, message) => report.log(instance, message),
      onStart: (instance) => started.push(instance),
    };
    const instances = await startInstances(['shop-1', 'shop-2', 'shop-3'], options);
    report.note(`Every lock, live: ${instances[0].url}/locks`);
    return {
      instances,
      database,
      bank,
      report,
      signal,
      restart: async (instance) => {
        await instance.close();
        started.splice(started.indexOf(instance), 1);
        signal.throwIfAborted();
        Object.assign(instance, await startInstance(instance.name, options));
      },
      startInstances: (names, onFailover) => startInstances(names, { ...options, onFailover }),
      waitUntilReady: () => waitUntilReady(instances, signal),
    };
  }

  private async startPostgres(): Promise<string> {
    const server = await startPostgres();
    this.cleanups.push(() => server.stop());
    return server.url;
  }

  private async startRedis(): Promise<readonly string[]> {
    const servers = await startRedisServers(3);
    this.cleanups.push(() => Promise.all(servers.map((server) => server.stop())));
    this.ownRedis = servers;
    return servers.map(({ url }) => url);
  }

  private interruption(): Promise<void> {
    const { interrupted } = this;
    return new Promise((resolve) => {
      if (interrupted.aborted) resolve();
      else interrupted.addEventListener('abort', () => resolve(), { once: true });
    });
  }

  private unlessInterrupted<T>(work: Promise<T>): Promise<T> {
    const interruption = this.interruption().then(() => {
      throw this.interrupted.reason as Error;
    });
    return Promise.race([work, interruption]);
  }
}

/** Leaves out credentials that a URL may contain. */
function hosts(urls: readonly string[]): string {
  return urls.map((url) => (URL.canParse(url) ? new URL(url).host : '(not a URL)')).join(' ');
}
