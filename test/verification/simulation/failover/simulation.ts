import { RENEWALS_PER_TTL } from '../../../../lib/common/deadline.js';
import { FENCE_RETENTION_MS } from '../../../../lib/stores/redis/node/lua.js';
import type { RunResult, Trace } from '../campaign.js';
import { InvariantChecker, type Lease } from '../../invariants/invariant-checker.js';
import { NetworkLink, type Server } from '../network-link.js';
import { Prng } from '../prng.js';
import { SimulatedProcess } from '../simulated-process.js';
import { EPOCH_MS, Timeline } from '../timeline.js';
import { ModelNode } from '../tokens/model-node.js';
import { Instance, type InstanceSettings } from './instance.js';
import { RecordedLease } from './lease-recorder.js';
import type { SimulatedPostgres } from './postgres-server.js';
import { checkRecovery } from './recovery.js';
import { SimulatedRedis, type RedisAccess } from './redis-server.js';
import type { Scenario } from './scenarios.js';
import { loadVersion, type Version } from './versions.js';

export interface FailoverRunResult extends RunResult {
  /** The number of locks that moved to Postgres, and of changes from Postgres back to Redis. */
  readonly movedLocks: number;
  readonly returns: number;
}

const SHORTEST_FAULT_PHASE_MS = 2000;
const LONGEST_FAULT_PHASE_MS = 20_000;
/** The checks of the calm phase end a run much earlier. */
const END_MS = 120_000;
const INSTANCES = 4;
const KEYS = ['a', 'b', 'c'];
/** The highest error of a clock's speed, in both directions. So two clocks differ by the 1 % that leases allow for. */
const CLOCK_RATE_ERROR = 0.004_97;
const WEEKS_MS = 2e9;

interface StartedInstance {
  readonly process: SimulatedProcess;
  readonly links: readonly NetworkLink[];
  readonly application: Instance;
  readonly version: Version;
}

/** One run: instances, Redis nodes, a Postgres, and the network between them. Faults come first, and then a calm phase. */
class Simulation {
  readonly violations: string[] = [];
  readonly grants: InvariantChecker;
  readonly postgres: SimulatedPostgres;
  returns = 0;
  private readonly trace: Trace | undefined;
  readonly #timeline = new Timeline();
  readonly #prng: Prng;
  readonly #nodes: readonly SimulatedRedis[];
  readonly #dataLoss: boolean;
  readonly #networkDelays;
  readonly #settings: Omit<InstanceSettings, 'version' | 'redisAccess'>;
  readonly #confirmedWork = new Map<string, number>();
  readonly #instances: StartedInstance[];
  /** Also those that have ended. */
  readonly #allInstances: Instance[] = [];
  readonly #faultsEndAt: number;
  #leases: RecordedLease[] = [];
  #nodesFailedAt = 0;
  /** The share of later instances that use all ttls. With 0, the long ones disappear with the first instances. */
  readonly #laterUseOfLongTtls: number;
  #hasEnded = false;
  #epoch = 1;
  #state = 'REDIS';

  constructor(
    seed: number,
    private readonly scenario: Scenario,
    private readonly versions: readonly Version[],
    trace: Trace | undefined,
  ) {
    this.trace = trace && ((event) => trace(`${this.#timeline.nowMs.toFixed(1)} ms: ${event}`));
    const { nodes, chooseSettings, losesDataIn, isRoutine = false, noticesRestarts, differences, Postgres } = scenario;
    const prng = (this.#prng = new Prng(seed));
    // Most runs are short, because each one tests only one recovery.
    const length = scenario.skipsCalmPhase ? 1 : prng.fraction() ** 3;
    this.#faultsEndAt = SHORTEST_FAULT_PHASE_MS + length * (LONGEST_FAULT_PHASE_MS - SHORTEST_FAULT_PHASE_MS);
    this.#laterUseOfLongTtls = prng.pick([0, 0.7]);
    const missesRestarts = differences === 'each name';
    // After data loss, tokens depend on wall clocks. So these runs set no wall clocks, and compare tokens only if the attempts are further apart than the clocks differ.
    this.#dataLoss = prng.chance(0.5) || isRoutine || differences !== undefined || losesDataIn !== undefined;
    const tokensRiseAfterMs = this.#dataLoss ? 2 * CLOCK_RATE_ERROR * LONGEST_FAULT_PHASE_MS + 2 : 0;
    this.grants = new InvariantChecker({ uniqueTokens: !this.#dataLoss, tokensRiseAfterMs });
    const settings = chooseSettings(nodes, prng);
    const longestDelayMs = prng.pick([100, 1000, 4000]);
    const limitDelay = (): number => this.#limitToFaultPhase(longestDelayMs);
    this.#networkDelays = {
      rate: isRoutine || missesRestarts ? 0 : prng.fraction() ** 3 * 0.2,
      get maxMs() {
        return limitDelay();
      },
    };
    this.#settings = {
      ...settings,
      keys: KEYS.slice(0, prng.pick([1, 2, 3])),
      failover: {
        ...settings.failover,
        onStateChange: ({ from, to, epoch, reason }) => this.#onStateChange(from, to, epoch, reason),
      },
      alwaysRenews: missesRestarts,
      noticesRestarts,
      isRoutine,
      hasBusyKey: scenario.hasBusyKey === true,
    };
    const nodeSettings = { retentionMs: FENCE_RETENTION_MS, quarantineMs: settings.quarantineMs };
    this.#nodes = Array.from({ length: nodes }, (_, index) => {
      const clockRate = this.#randomClockRate();
      const node = new ModelNode(nodeSettings, () => Math.floor(EPOCH_MS + this.#timeline.nowMs * clockRate));
      node.endQuarantine();
      return new SimulatedRedis(`n${index}`, node);
    });
    const clockRate = this.#randomClockRate();
    this.postgres = new Postgres(
      () => this.#timeline.nowMs * clockRate,
      Math.max(2 * settings.ttls[0]!, ...settings.ttls),
    );
    this.#instances = Array.from({ length: INSTANCES }, () => this.#startInstance());
    this.#scheduleFault();
    this.#timeline.schedule(this.#faultsEndAt + 1, () => {
      if (scenario.skipsCalmPhase) this.#hasEnded = true;
      else void this.#runCalmPhase();
    });
  }

  async run(): Promise<void> {
    while (this.#timeline.runNext(END_MS)) {
      if (!this.#timeline.hasActivity) continue;
      this.#timeline.hasActivity = false;
      // All promises that depend on this event settle, also behind a tick of the lock manager.
      for (let tick = 0; tick < 2; tick++) await new Promise((resolve) => process.nextTick(resolve));
      this.#collectViolations();
      if (this.violations.length > 0 || this.#hasEnded) return;
    }
    if (!this.#hasEnded) this.#report('a call of the calm phase hangs');
  }

  #limitToFaultPhase(durationMs: number): number {
    return Math.max(0, Math.min(durationMs, this.#faultsEndAt - this.#timeline.nowMs));
  }

  get #isCalm(): boolean {
    return this.#timeline.nowMs >= this.#faultsEndAt;
  }

  async #runCalmPhase(): Promise<void> {
    this.trace?.('The calm phase begins');
    const { postgres } = this;
    for (const instance of this.#instances) {
      instance.process.skewMs = 0;
      if (instance.version !== this.versions[0]) this.#deploy(instance);
    }
    if (!this.#instances.some(({ process }) => process.alive)) this.#replace(this.#instances[0]!);
    const counted = this.#allInstances.filter(({ process }) => process.alive || postgres.isRegistered(process.name));
    const violation = await checkRecovery({
      timeline: this.#timeline,
      settings: this.#settings,
      running: this.#instances.filter(({ process }) => process.alive).map(({ application }) => application),
      heldTtlMs: Math.max(...counted.map((one) => one.heldTtlMs)),
      sessionTimeoutMs: postgres.sessionTimeoutMs,
    });
    if (violation) this.#report(violation);
    this.#hasEnded = true;
  }

  #scheduleFault(): void {
    this.#timeline.schedule(this.#prng.between(20, 1200), () => {
      if (this.#isCalm) return;
      for (const node of this.#nodes) if (this.#prng.chance(0.3)) node.saveSnapshot();
      this.#startFault();
      this.#scheduleFault();
    });
  }

  #startFault(): void {
    const prng = this.#prng;
    const instance = prng.pick(this.#instances);
    const { process, links } = instance;
    const durationMs = this.#limitToFaultPhase(prng.fraction() ** 2 * prng.pick([500, 4000]));
    const atEnd = (callback: () => void): void => this.#timeline.schedule(durationMs, callback);
    switch (prng.pick(this.scenario.faults)) {
      case 'all nodes':
        return this.#failNodes(this.#nodes, atEnd);
      case 'one node':
        return this.#failNodes([prng.pick(this.#nodes)], atEnd);
      case 'pause':
        this.trace?.(`${process.name} is paused for ${durationMs} ms`);
        return process.pause(durationMs);
      case 'network': {
        const link = prng.pick(links);
        link.state = prng.pick(['disconnected', 'dropping']);
        this.trace?.(`${process.name}: link ${links.indexOf(link)} is ${link.state} for ${durationMs} ms`);
        return atEnd(() => (link.state = 'up'));
      }
      case 'postgres':
        this.trace?.(`Postgres hangs for ${durationMs} ms`);
        this.postgres.frozen = true;
        return atEnd(() => (this.postgres.frozen = false));
      case 'death':
        return this.#kill(instance, atEnd);
      case 'reboot':
        this.#failNodes(this.#nodes, atEnd, 'down');
        for (const each of this.#instances) this.#kill(each, atEnd);
        return;
      case 'deploy':
        return this.#deploy(instance);
      case 'clock':
        if (!this.#dataLoss) process.skewMs = prng.between(-1, 1) * prng.pick([0, 50, WEEKS_MS]);
        return;
    }
  }

  /** Some instances stay dead, unless a later fault replaces them. */
  #kill(instance: StartedInstance, atEnd: (callback: () => void) => void): void {
    this.#end(instance.process);
    if (this.#prng.chance(0.8)) atEnd(() => this.#replace(instance));
  }

  #deploy(instance: StartedInstance): void {
    const { process, application } = instance;
    this.trace?.(`${process.name} shuts down`);
    process.run(() => void application.shutDown().then(() => this.#end(process)));
    this.#replace(instance);
  }

  #end(process: SimulatedProcess): void {
    this.trace?.(`${process.name} ends`);
    process.alive = false;
    this.postgres.endSessionsOf(process.name);
  }

  #replace(instance: StartedInstance): void {
    const index = this.#instances.indexOf(instance);
    // Another fault may have replaced it already.
    if (index >= 0) this.#instances[index] = this.#startInstance();
  }

  #failNodes(
    nodes: readonly SimulatedRedis[],
    atEnd: (callback: () => void) => void,
    fault = this.#prng.pick(['frozen', 'down'] as const),
  ): void {
    this.trace?.(`${nodes.length} Redis nodes are ${fault}`);
    for (const node of nodes) node[fault] = true;
    this.#nodesFailedAt = this.#timeline.nowMs;
    atEnd(() => {
      const mayLoseData = this.#dataLoss && (this.scenario.losesDataIn ?? this.#state) === this.#state;
      const data = mayLoseData ? this.#prng.pick(['no', 'old', 'all'] as const) : 'all';
      // Otherwise only the network was down.
      const restarts = fault === 'down' && (data !== 'all' || this.#prng.chance(0.5));
      this.trace?.(`${nodes.length} Redis nodes ${restarts ? `restart with ${data} data` : 'work again'}`);
      for (const node of nodes) {
        node[fault] = false;
        if (restarts) node.restart(data);
      }
    });
  }

  #startInstance(): StartedInstance {
    const timeline = this.#timeline;
    const prng = this.#prng;
    const process = new SimulatedProcess(`p${this.#allInstances.length + 1}`, this.#randomClockRate(), timeline, prng);
    const connect = (server: Server): NetworkLink =>
      new NetworkLink(process, server, timeline, prng, this.#networkDelays);
    const nodes = this.#nodes.map((server) => ({ server, link: connect(server) }));
    const postgres = { server: this.postgres, link: connect(this.postgres) };
    const environment = {
      timeline,
      prng,
      nodes,
      postgres,
      grants: this.grants,
      confirmedWork: this.#confirmedWork,
      onLease: (lease: Lease) => this.#onLease(lease),
    };
    const version = this.#isCalm ? this.versions[0]! : prng.pick(this.versions);
    const { ttls } = this.#settings;
    const settings = {
      ...this.#settings,
      version,
      ttls: prng.chance(timeline.nowMs === 0 ? 0.7 : this.#laterUseOfLongTtls)
        ? ttls
        : [prng.pick([1, 1, 2]) * ttls[0]!],
      redisAccess: this.#chooseRedisAccess(process.name),
    };
    const application = new Instance(process, settings, environment, (message) =>
      this.trace?.(`${process.name}: ${message}`),
    );
    this.#allInstances.push(application);
    if (this.scenario.faults.every((fault) => fault === 'deploy'))
      void application.started.then(() => application.expectAnswers());
    return { process, application, version, links: [...nodes, postgres].map(({ link }) => link) };
  }

  #chooseRedisAccess(instance: string): RedisAccess {
    switch (this.scenario.differences ?? 'none') {
      case 'two names':
        return { domain: this.#prng.pick(['internal', 'local']), database: 0 };
      case 'each name':
        return { domain: instance, database: 0 };
      case 'two databases':
        return { domain: 'internal', database: this.#prng.below(2) };
      case 'none':
        return { domain: 'internal', database: 0 };
    }
  }

  #randomClockRate(): number {
    return 1 + this.#prng.between(-CLOCK_RATE_ERROR, CLOCK_RATE_ERROR);
  }

  #onStateChange(from: string | undefined, to: string, epoch: number, reason: string): void {
    if (epoch <= this.#epoch) return;
    this.#epoch = epoch;
    this.#state = to;
    this.trace?.(`${from} -> ${to} (${epoch}): ${reason}`);
    if (from === 'BOTH' && to === 'REDIS') this.returns++;
  }

  #onLease(lease: Lease): void {
    this.trace?.(`${String(lease)} holds ${lease.keys.join()}`);
    if (this.scenario.differences !== 'each name') this.grants.addLease(lease);
    else if (lease instanceof RecordedLease) this.#requireOneHolderAfterRenewal(lease);
  }

  /** Without a fallback, too, a holder learns of a restart only with its next renewal. */
  #requireOneHolderAfterRenewal(lease: RecordedLease): void {
    const [key] = lease.keys;
    this.#leases = this.#leases.filter(({ isValid }) => isValid);
    const startedAt = this.#timeline.nowMs;
    for (const earlier of this.#leases.filter(({ keys }) => keys[0] === key)) {
      this.#timeline.schedule(earlier.ttlMs / RENEWALS_PER_TTL + 2 * this.#settings.nodeTimeoutMs, () => {
        // In another outage, no renewal gets an answer.
        if (!earlier.isValid || this.#nodesFailedAt > startedAt) return;
        this.#report(`two holders of ${key}, also after a renewal: ${String(earlier)}, then ${String(lease)}`);
      });
    }
    this.#leases.push(lease);
  }

  #collectViolations(): void {
    for (const violation of this.grants.violations.splice(0)) this.#report(violation);
  }

  #report(violation: string): void {
    this.trace?.(`VIOLATION: ${violation}`);
    this.violations.push(violation);
  }
}

export async function simulate(seed: number, scenario: Scenario, trace?: Trace): Promise<FailoverRunResult> {
  const { FailoverLeaseClass } = scenario;
  const loaded = await Promise.all(scenario.versions.map(loadVersion));
  const versions = loaded.map((version) => ({
    ...version,
    FailoverLease: FailoverLeaseClass ?? version.FailoverLease,
  }));
  const simulation = new Simulation(seed, scenario, versions, trace);
  await simulation.run();
  const { grants, returns, postgres, violations } = simulation;
  return { seed, grants: grants.grantCount, violations, movedLocks: postgres.movedLocks, returns };
}
