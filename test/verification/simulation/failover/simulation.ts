import { setImmediate } from 'node:timers';
import { FENCE_RETENTION_MS } from '../../../../lib/stores/redis/node/lua.js';
import type { RunResult, Trace } from '../campaign.js';
import { InvariantChecker, type Lease } from '../../invariants/invariant-checker.js';
import { NetworkLink, type Server } from '../network-link.js';
import { Prng } from '../prng.js';
import { SimulatedProcess } from '../simulated-process.js';
import { EPOCH_MS, Timeline } from '../timeline.js';
import { ModelNode } from '../tokens/model-node.js';
import { Instance, type InstanceSettings } from './instance.js';
import type { SimulatedPostgres } from './postgres-server.js';
import { SimulatedRedis } from './redis-server.js';
import type { Scenario } from './scenarios.js';

export interface FailoverRunResult extends RunResult {
  /** The number of locks that moved to Postgres, and of changes from Postgres back to Redis. */
  readonly movedLocks: number;
  readonly returns: number;
}

const END_MS = 20_000;
const INSTANCES = 4;
const KEYS = ['a', 'b', 'c'];
/** The highest error of a clock's speed, in both directions. So two clocks differ by the 1 % that leases allow for. */
const CLOCK_RATE_ERROR = 0.004_97;
const WEEKS_MS = 2e9;
const NODE_FAULTS = ['all nodes', 'all nodes', 'one node'];
const ALL_FAULTS = [...NODE_FAULTS, 'pause', 'network', 'network', 'postgres', 'death', 'deploy', 'clock'];
const ROUTINE_FAULTS = [...NODE_FAULTS, 'deploy', 'deploy', 'deploy'];

interface StartedInstance {
  readonly process: SimulatedProcess;
  readonly links: readonly NetworkLink[];
  readonly application: Instance;
}

/** One run: instances, Redis nodes, a Postgres, and the network between them. */
class Simulation {
  readonly violations: string[] = [];
  readonly grants: InvariantChecker;
  readonly postgres: SimulatedPostgres;
  returns = 0;
  readonly #timeline = new Timeline();
  readonly #prng: Prng;
  readonly #nodes: readonly SimulatedRedis[];
  readonly #dataLoss: boolean;
  readonly #networkDelays;
  readonly #settings: InstanceSettings;
  readonly #confirmedWork = new Map<string, number>();
  readonly #instances: StartedInstance[];
  #started = 0;
  #epoch = 1;
  #state = 'REDIS';
  readonly #losesDataIn: Scenario['losesDataIn'];

  constructor(
    seed: number,
    { nodes, chooseSettings, losesDataIn, isRoutine = false, noticesRestarts, FailoverLeaseClass, Postgres }: Scenario,
    private readonly trace: Trace | undefined,
  ) {
    const prng = (this.#prng = new Prng(seed));
    // After data loss, tokens depend on wall clocks. So these runs set no wall clocks, and compare tokens only if the attempts are further apart than the clocks differ.
    this.#dataLoss = prng.chance(0.5) || isRoutine || losesDataIn !== undefined;
    this.#losesDataIn = losesDataIn;
    const tokensRiseAfterMs = this.#dataLoss ? 2 * CLOCK_RATE_ERROR * END_MS + 2 : 0;
    this.grants = new InvariantChecker({ uniqueTokens: !this.#dataLoss, tokensRiseAfterMs });
    const settings = chooseSettings(nodes, prng);
    this.#networkDelays = { rate: isRoutine ? 0 : prng.fraction() ** 3 * 0.2, maxMs: prng.pick([100, 1000, 4000]) };
    this.#settings = {
      ...settings,
      keys: KEYS.slice(0, prng.pick([1, 2, 3])),
      failover: {
        ...settings.failover,
        onStateChange: ({ from, to, epoch, reason }) => this.#onStateChange(from, to, epoch, reason),
      },
      FailoverLeaseClass,
      noticesRestarts,
      isRoutine,
    };
    const nodeSettings = { retentionMs: FENCE_RETENTION_MS, quarantineMs: settings.quarantineMs };
    this.#nodes = Array.from({ length: nodes }, (_, index) => {
      const clockRate = this.#randomClockRate();
      const node = new ModelNode(nodeSettings, () => Math.floor(EPOCH_MS + this.#timeline.nowMs * clockRate));
      node.endQuarantine();
      return new SimulatedRedis(`n${index}`, node);
    });
    const clockRate = this.#randomClockRate();
    this.postgres = new Postgres(() => this.#timeline.nowMs * clockRate, Math.max(...settings.ttls));
    this.#instances = Array.from({ length: INSTANCES }, () => this.#startInstance());
    this.#scheduleFault();
  }

  async run(): Promise<void> {
    while (this.#timeline.runNext(END_MS)) {
      if (!this.#timeline.hasActivity) continue;
      this.#timeline.hasActivity = false;
      await new Promise((resolve) => setImmediate(resolve)); // all promises that depend on this event settle
      this.#collectViolations();
      if (this.violations.length > 0) return;
    }
  }

  #scheduleFault(): void {
    this.#timeline.schedule(this.#prng.between(20, 1200), () => {
      for (const node of this.#nodes) if (this.#prng.chance(0.3)) node.saveSnapshot();
      this.#startFault();
      this.#scheduleFault();
    });
  }

  #startFault(): void {
    const prng = this.#prng;
    const instance = prng.pick(this.#instances);
    const { process, links } = instance;
    const durationMs = prng.fraction() ** 2 * prng.pick([500, 4000]);
    const atEnd = (callback: () => void): void => this.#timeline.schedule(durationMs, callback);
    switch (prng.pick(this.#settings.isRoutine ? ROUTINE_FAULTS : ALL_FAULTS)) {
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
        this.#end(process);
        return atEnd(() => this.#replace(instance));
      case 'deploy':
        this.trace?.(`${process.name} shuts down`);
        process.run(() => void instance.application.shutDown().then(() => this.#end(process)));
        return this.#replace(instance);
      case 'clock':
        if (!this.#dataLoss) process.skewMs = prng.between(-1, 1) * prng.pick([0, 50, WEEKS_MS]);
        return;
    }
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

  #failNodes(nodes: readonly SimulatedRedis[], atEnd: (callback: () => void) => void): void {
    const fault = this.#prng.pick(['frozen', 'down'] as const);
    this.trace?.(`${nodes.length} Redis nodes are ${fault}`);
    for (const node of nodes) node[fault] = true;
    atEnd(() => {
      const mayLoseData = this.#dataLoss && (this.#losesDataIn ?? this.#state) === this.#state;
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
    const process = new SimulatedProcess(`p${++this.#started}`, this.#randomClockRate(), timeline, prng);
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
    const application = new Instance(process, this.#settings, environment, (message) =>
      this.trace?.(`${process.name}: ${message}`),
    );
    return { process, application, links: [...nodes, postgres].map(({ link }) => link) };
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
    this.grants.addLease(lease);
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
  const simulation = new Simulation(seed, scenario, trace);
  await simulation.run();
  const { grants, violations, returns, postgres } = simulation;
  return { seed, grants: grants.grantCount, violations, movedLocks: postgres.movedLocks, returns };
}
