import { setTimeout as sleep } from 'node:timers/promises';
import { machineTime } from '../../../support/processes/machine-time.js';
import type { RedisServer } from '../../../support/servers/redis-server.js';
import type { TcpProxy } from '../../../support/proxies/tcp-proxy.js';
import { allProxies, type LabServers } from '../lab-servers.js';
import { TTL_MS, type Adapter } from './adapters.js';
import { lockedKeys, type Cluster } from './clusters.js';
import type { LeftKeys } from './findings.js';
import { Ledger } from './ledger.js';
import { RECOVERY_LIMIT_MS } from './limits.js';
import { GUARDS, PATIENCE_MS } from './messages.js';
import { WorkerProcess, type OwnSettings } from './worker-process.js';

const WORKERS = ['a', 'b', 'c', 'd'];
const BASELINE_MS = 2500;
/** The workers go on for this time after the recovery, so that late messages arrive. */
const AFTER_RECOVERY_MS = 1000;
const HOLD_CHECK_MS = 40;

export type ExperimentOptions = Partial<Pick<OwnSettings, 'ttlMs' | 'isPatient'>>;

let experiments = 0;

/** One fault, while four workers compete for one key. */
export class Experiment {
  readonly key = `job:${++experiments}`;
  readonly servers: RedisServer[];
  readonly ledger: Ledger;
  workers: readonly WorkerProcess[] = [];
  /** Times come from the monotonic clock of the machine, in ms. */
  baselineAt = 0;
  faultStartedAt = 0;
  faultEndedAt = 0;
  /** The end of a pause of the holder. */
  resumedAt: number | undefined;
  /** When all running workers had got the lock again. */
  recoveredAt: number | undefined;
  leftovers: LeftKeys = { keys: [], stuck: [], withoutTtl: [] };

  constructor(
    readonly lab: LabServers,
    readonly adapter: Adapter,
    /** The servers of etcd, ZooKeeper or Kubernetes, if the library uses them. */
    readonly cluster?: Cluster,
    private readonly options: ExperimentOptions = {},
  ) {
    this.servers = lab.redis.slice(0, adapter.nodes);
    this.ledger = new Ledger(lab.databasePool);
  }

  get holder(): WorkerProcess {
    return this.workers[0]!;
  }

  get others(): readonly WorkerProcess[] {
    return this.workers.slice(1);
  }

  /** The proxies of all workers. */
  get proxies(): readonly TcpProxy[] {
    return this.workers.flatMap((worker) => allProxies(worker.proxies));
  }

  get counters(): readonly string[] {
    return GUARDS.map((guard) => `${this.key}:${guard}`);
  }

  /** Starts four workers. @param clocks the error of each wall clock, in ms */
  async startWorkers(clocks: readonly number[] = []): Promise<void> {
    await this.lab.reset(this.servers);
    await this.ledger.open(this.counters);
    const { servers = [], serviceAccount } = this.cluster ?? {};
    const settings = (name: string, index: number): OwnSettings => ({
      name,
      adapter: this.adapter.id,
      database: this.lab.database.url,
      key: this.key,
      ttlMs: TTL_MS,
      clockMs: clocks[index] ?? 0,
      ...this.options,
      ...(serviceAccount === undefined ? {} : { serviceAccount }),
    });
    const proxies = await Promise.all(WORKERS.map(() => this.lab.openProxies(this.servers, servers)));
    this.workers = await Promise.all(
      WORKERS.map((name, index) => WorkerProcess.start(proxies[index]!, settings(name, index))),
    );
  }

  /** Measures the throughput without a fault. */
  async recordBaseline(): Promise<void> {
    const start = machineTime();
    for (const worker of this.workers) worker.send({ do: 'work' });
    await Promise.all(this.workers.map((worker) => worker.grantAfter(start, RECOVERY_LIMIT_MS)));
    this.baselineAt = machineTime();
    await sleep(BASELINE_MS);
    this.faultStartedAt = machineTime();
  }

  /** Lets the first worker acquire the lock and read. It writes when it gets the instruction `write`. */
  async holdLock(slowReply = false): Promise<void> {
    const ended = (): number => this.holder.holds.filter(({ long }) => long).length;
    for (let before = ended(); ; before = ended()) {
      this.holder.send({ do: 'hold', slowReply });
      await this.holder.reported('holding');
      await sleep(HOLD_CHECK_MS);
      // A library that starts the lease long before the grant may report a loss immediately.
      if (ended() === before) return;
    }
  }

  faultStarted(): void {
    this.faultStartedAt = machineTime();
  }

  faultEnded(): void {
    this.faultEndedAt = machineTime();
  }

  async repairNetwork(): Promise<void> {
    await Promise.all(this.proxies.map((proxy) => proxy.pass()));
  }

  /** Waits until all workers get the lock again, and stops them after a while. */
  async recover(): Promise<void> {
    const living = this.workers.filter(({ killedAt }) => killedAt === undefined);
    const back = await Promise.all(living.map((worker) => worker.grantAfter(this.faultEndedAt, RECOVERY_LIMIT_MS)));
    if (back.every((at) => at !== undefined)) this.recoveredAt = Math.max(...back);
    await sleep(AFTER_RECOVERY_MS);
    await this.stopWorkers(living);
  }

  async stopWorkers(living: readonly WorkerProcess[] = this.workers): Promise<void> {
    await Promise.all(living.map((worker) => worker.stopWork()));
    this.leftovers = await this.#findLeftKeys();
    await Promise.all(living.map((worker) => worker.exit()));
  }

  async close(): Promise<void> {
    await Promise.all(this.workers.map((worker) => worker.kill()));
    await Promise.all(this.proxies.map((proxy) => proxy.close()));
  }

  async #findLeftKeys(): Promise<LeftKeys> {
    const { lab, servers, key, cluster } = this;
    const findKeys = async (): Promise<string[]> => [
      ...(await lab.lockKeys(servers, key)),
      ...(cluster ? await lockedKeys(cluster, key) : []),
    ];
    const keys = [...(await findKeys()), ...(await lab.advisoryLocks())];
    const withoutTtl = await lab.keysWithoutTtl(servers);
    if (keys.length === 0) return { keys, stuck: [], withoutTtl };
    await sleep(TTL_MS + 100);
    const giveUpAt = machineTime() + PATIENCE_MS;
    while (this.options.isPatient && machineTime() < giveUpAt && (await findKeys()).length > 0) await sleep(100);
    return { keys, stuck: await findKeys(), withoutTtl };
  }
}
