import assert from 'node:assert/strict';
import type { FailoverState } from '../../../../lib/stores/lock-store.js';
import { eventually } from '../../../support/eventually.js';
import { machineTime } from '../../../support/processes/machine-time.js';
import type { LabServers } from '../lab-servers.js';
import { InstanceProcess } from './instance-process.js';
import { Ledger } from './jobs.js';
import type { ScenarioSettings, InstanceSettings } from './messages.js';
import type { MutationName } from './mutations.js';

/** Short times, so that a scenario takes only seconds. */
export const DEFAULT_SETTINGS: ScenarioSettings = {
  ttlMs: 2000,
  leaseMs: 1000,
  failoverAfterMs: 300,
  returnAfterMs: 500,
  postgresTimeoutMs: 300,
  policy: 'strict',
};
const INSTANCES = ['a', 'b', 'c'];
const MIN_EVENTS = 4;

let experiments = 0;

/** One run of a scenario, with three working instances. */
export class Experiment {
  readonly ledger: Ledger;
  instances: readonly InstanceProcess[] = [];
  readonly shortKeys: readonly string[];
  readonly longKeys: readonly string[];
  /** Times come from the monotonic clock of the machine, in ms. */
  faultStartedAt = 0;
  faultEndedAt = 0;
  recoveredAt = 0;
  readonly settings: ScenarioSettings;
  readonly #third: ScenarioSettings;

  constructor(
    readonly lab: LabServers,
    {
      settings = {},
      thirdInstance = {},
    }: { readonly settings?: Partial<ScenarioSettings>; readonly thirdInstance?: Partial<ScenarioSettings> },
    private readonly mutation?: MutationName,
  ) {
    const id = ++experiments;
    this.ledger = new Ledger(lab.databasePool);
    this.settings = { ...DEFAULT_SETTINGS, ...settings };
    this.#third = { ...this.settings, ...thirdInstance };
    this.shortKeys = ['x', 'y', 'z'].map((name) => `${name}:${id}`);
    this.longKeys = [`long:${id}`];
  }

  get keys(): readonly string[] {
    return [...this.shortKeys, ...this.longKeys];
  }

  /** Starts three instances, and waits until each has used a few locks on Redis. */
  async startInstances(): Promise<void> {
    await this.lab.reset();
    await this.ledger.create();
    const proxies = await Promise.all(INSTANCES.map(() => this.lab.openProxies()));
    const settings = (index: number): Omit<InstanceSettings, 'nodes' | 'postgres'> => ({
      ...(index === 2 ? this.#third : this.settings),
      ledger: this.lab.database.url,
      shortKeys: this.shortKeys,
      longKeys: this.longKeys,
      mutation: this.mutation,
    });
    this.instances = await Promise.all(
      INSTANCES.map((name, index) => InstanceProcess.start(name, proxies[index]!, settings(index))),
    );
    for (const instance of this.instances) instance.send({ do: 'work' });
    await this.waitUntilServed(this.instances, machineTime(), 'REDIS');
  }

  faultStarted(): void {
    this.faultStartedAt = machineTime();
  }

  faultEnded(): void {
    this.faultEndedAt = machineTime();
  }

  /** Waits until each instance knows this state and has held a few locks that were granted in it. */
  async waitUntilServed(instances: readonly InstanceProcess[], since: number, state: FailoverState): Promise<void> {
    await this.waitForEach(instances, `served by ${state}`, (instance) => {
      const holds = instance.holdsSince(since).filter((hold) => hold.state === state);
      return instance.state === state && holds.length >= MIN_EVENTS;
    });
  }

  /** Waits until a few attempts of each instance have failed with LOCK_UNAVAILABLE. */
  async waitUntilRefused(instances: readonly InstanceProcess[], since: number): Promise<void> {
    await this.waitForEach(instances, 'refused', (instance) => {
      const failures = instance.failuresSince(since);
      for (const { code } of failures) assert.equal(code, 'LOCK_UNAVAILABLE');
      return failures.length >= MIN_EVENTS;
    });
  }

  async waitForEach(
    instances: readonly InstanceProcess[],
    what: string,
    isSo: (instance: InstanceProcess) => boolean,
  ): Promise<void> {
    await Promise.all(instances.map((instance) => instance.waitUntil(what, isSo)));
  }

  /** Waits until every instance uses locks on Redis again. */
  async waitForRecovery(): Promise<void> {
    await this.waitUntilServed(this.instances, this.faultEndedAt, 'REDIS');
    this.recoveredAt = machineTime();
  }

  /** Stops the work and closes all instances. Returns any problems. */
  async stopInstances(): Promise<string[]> {
    await Promise.all(this.instances.map((instance) => instance.execute({ do: 'stop' })));
    const problems = (await Promise.all(this.instances.map((instance) => instance.exit()))).flat();
    await eventually(async () => assert.deepEqual(await this.lab.advisoryLocks(), []));
    return problems;
  }

  async close(): Promise<void> {
    await Promise.all(this.instances.map((instance) => instance.kill()));
    const proxies = this.instances.flatMap((instance) => [...instance.proxies.redis, instance.proxies.postgres]);
    await Promise.all(proxies.map((proxy) => proxy.close()));
  }
}
