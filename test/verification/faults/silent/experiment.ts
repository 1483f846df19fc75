import { setTimeout as sleep } from 'node:timers/promises';
import type { Lock } from '../../../../lib/index.js';
import { handOffRoot, lockName, rootOf } from '../../../../lib/stores/redis/node/key-names.js';
import { slotOf } from '../../../../lib/stores/redis/replicas/cluster-slots.js';
import { eventually } from '../../../support/eventually.js';
import { on } from '../../../support/clients/on-redis.js';
import { startInstance, type Instance } from './instance.js';
import { TOPOLOGIES, type Topology } from './topologies.js';

export interface Result {
  readonly way: string;
  /** From the promotion, or without one from the failure, to the first lock after the last failed call. */
  readonly pauseMs: number;
  /** The expectations that were not met. */
  readonly misses: readonly string[];
  readonly log: readonly string[];
}

/** Far above the target, so that a busy machine doesn't fail the test. */
const PATIENTLY = { timeoutMs: 45_000, everyMs: 200 };
const TRAFFIC_INTERVAL_MS = 100;
/** More than the store sends to a server that doesn't answer. */
const BURST = 70;
const REPORTS_FAILURE = /no answer|not answer|unreachable/;

/** Lets a server go silent, and promotes another after `silenceMs`. All ways to connect run through the same failure. */
export async function runExperiment(name: string, silenceMs: number): Promise<Result[]> {
  const topology = await TOPOLOGIES[name]!();
  const applications: Application[] = [];
  const onEach = <T>(step: (application: Application) => Promise<T>): Promise<T[]> =>
    Promise.all(applications.map(step));
  try {
    for (const [way, options] of Object.entries(topology.ways)) {
      const namespace = `app${applications.length}`;
      const start = (): Promise<Instance> => eventually(() => startInstance(options(), namespace));
      const instances = { worker: await start(), holder: await start(), dashboard: await start() };
      applications.push(new Application(way, namespace, topology, instances));
    }
    await onEach((application) => application.start());
    topology.silence();
    let since = performance.now();
    const bursts = onEach((application) => application.serverWentSilent());
    await sleep(silenceMs);
    if (topology.hasOtherServers) await bursts;
    if (topology.promote) {
      await topology.promote();
      since = performance.now();
    }
    return await onEach((application) => application.checkRecovery(since, silenceMs));
  } finally {
    await onEach((application) => application.stop());
    await topology.stop();
  }
}

/** The worker takes new keys, and waits for one that the holder has. The dashboard only lists locks. */
class Application {
  readonly #grants: number[] = [];
  readonly #misses: string[] = [];
  #keys = 0;
  #lastFailedStart = 0;
  #traffic: NodeJS.Timeout | undefined;
  #awaited: Lock | undefined;
  #unaffected: Lock | undefined;
  #hasWaiterRun = false;

  constructor(
    private readonly way: string,
    private readonly namespace: string,
    private readonly topology: Topology,
    private readonly instances: Readonly<Record<'worker' | 'holder' | 'dashboard', Instance>>,
  ) {}

  async start(): Promise<void> {
    const { worker, holder } = this.instances;
    const key = this.#newKey('silent');
    this.#awaited = await holder.locks.acquire(key, { wait: '30s' });
    worker.locks.withLock(key, { wait: '2m' }, async () => (this.#hasWaiterRun = true)).catch(() => undefined);
    if (this.topology.hasOtherServers) {
      this.#unaffected = await worker.locks.acquire(this.#newKey('healthy'), { ttl: '9s', wait: '30s' });
    }
    this.#traffic = setInterval(() => void this.#takeNewKey(), TRAFFIC_INTERVAL_MS);
    await until(() => this.#grants.length >= 5);
    worker.log.length = 0;
  }

  async serverWentSilent(): Promise<void> {
    await Promise.all(Array.from({ length: BURST }, () => this.#takeNewKey()));
    if (!this.topology.hasOtherServers) return;
    const { locks } = this.instances.worker;
    await this.#expect(
      'the other servers grant no locks',
      () => locks.withLock(this.#newKey('healthy'), async () => true),
      5000,
    );
  }

  /** @param observeMs the least time to watch, because calls may begin to fail only after the promotion */
  async checkRecovery(since: number, observeMs: number): Promise<Result> {
    const { worker, dashboard } = this.instances;
    const nextGrant = (): number =>
      this.#grants.find((time) => time > Math.max(since, this.#lastFailedStart)) ?? Infinity;
    this.#awaited!.release().catch(() => undefined);
    await Promise.all([
      sleep(observeMs),
      this.#expect('the waiting call does not get its key', () => this.#hasWaiterRun),
      this.#expect('the log does not report the failure', () => worker.log.some((line) => REPORTS_FAILURE.test(line))),
      this.#expect('the dashboard lists no locks', async () => Boolean(await dashboard.locks.list())),
      this.#expect('a release wakes no waiting call', () => this.#isSubscribed()),
    ]);
    if (this.#unaffected && !(await this.#unaffected.release())) this.#misses.push('a lock on another server is lost');
    await this.#expect('no lock is granted', () => nextGrant() < Infinity);
    return { way: this.way, pauseMs: nextGrant() - since, misses: this.#misses, log: [...worker.log] };
  }

  async stop(): Promise<void> {
    clearInterval(this.#traffic);
    await Promise.all(Object.values(this.instances).map((instance) => instance.close()));
  }

  async #expect(miss: string, condition: () => boolean | Promise<boolean>, timeoutMs?: number): Promise<void> {
    await until(condition, timeoutMs).catch(() => this.#misses.push(miss));
  }

  /** Waiting calls also poll, so they would hide a subscription that has stayed on the silent server. */
  async #isSubscribed(): Promise<boolean> {
    const { publishers } = this.topology;
    if (!publishers) return true;
    const pattern = `${handOffRoot(rootOf(this.namespace))}*`;
    const channels = await Promise.all(
      publishers.map((server) => on(server, (redis) => redis.pubsub('CHANNELS', pattern))),
    );
    return channels.flat().length > 0;
  }

  async #takeNewKey(): Promise<void> {
    const start = performance.now();
    const record = async (): Promise<void> => void this.#grants.push(performance.now());
    await this.instances.worker.locks.withLock(this.#newKey('silent'), record).catch(() => {
      this.#lastFailedStart = Math.max(this.#lastFailedStart, start);
    });
  }

  #newKey(shard: 'silent' | 'healthy'): string {
    const { firstHealthySlot } = this.topology;
    const key = `order:${this.#keys++}`;
    if (firstHealthySlot === undefined) return key;
    const found = slotOf(lockName(key)) < firstHealthySlot ? 'silent' : 'healthy';
    return found === shard ? key : this.#newKey(shard);
  }
}

async function until(condition: () => boolean | Promise<boolean>, timeoutMs = PATIENTLY.timeoutMs): Promise<void> {
  const check = async (): Promise<void> => {
    if (!(await condition())) throw new Error(`Not yet true: ${String(condition)}`);
  };
  await eventually(check, { ...PATIENTLY, timeoutMs });
}
