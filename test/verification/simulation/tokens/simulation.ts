import { setImmediate } from 'node:timers';
import type { RunResult, Trace } from '../campaign.js';
import { InvariantChecker } from '../../invariants/invariant-checker.js';
import { Prng } from '../prng.js';
import { EPOCH_MS } from '../timeline.js';
import { Instance } from './instance.js';
import { ModelNode } from './model-node.js';
import { Network } from './network.js';
import { type Conditions, guaranteesUnder, type Times, timesOf, TTL_MS } from './scenarios.js';

const STEPS = 400;
const INSTANCES = 4;
const KEYS = ['a', 'b', 'c'];
/** Longer than a run. */
const RETENTION_MS = 86_400_000;
/** The highest error of a clock's speed, in both directions. So two clocks differ by the 1 % that leases allow for. */
const CLOCK_RATE_ERROR = 0.004_97;
const WEEKS_MS = 2e9;
/** Nodes and instances start before the run. */
const START_MS = 1000;

/** One run: nodes, instances and the network between them. */
class Simulation {
  readonly checker: InvariantChecker;
  readonly #random: Prng;
  readonly #nodes: ModelNode[];
  readonly #snapshots = new Map<ModelNode, () => void>();
  readonly #times: Times;
  readonly #network: Network;
  readonly #instances: Instance[];
  readonly #keys: readonly string[];
  readonly #pickEvent;
  readonly #maxStepMs: number;
  readonly #constantProposal: boolean;
  #nowMs = START_MS;
  #started = 0;

  constructor(
    seed: number,
    private readonly conditions: Conditions,
    private readonly trace: Trace | undefined,
  ) {
    const random = (this.#random = new Prng(seed));
    const { dataLoss, oldData, expiry, repeatedRequests = false, Node = ModelNode } = conditions;
    this.checker = new InvariantChecker(guaranteesUnder(conditions));
    // Runs differ in their number of faults, because some bugs only show with few faults and others only with many.
    const upTo = (max: number): number => max * random.fraction() ** 2;
    this.#keys = KEYS.slice(0, repeatedRequests ? 1 : random.pick([1, 1, 2, 3]));
    this.#maxStepMs = random.pick([0.2, 1, 3]);
    // Many messages take longer than the default timeout here. So half of the runs raise it, to get more grants.
    const times = timesOf(conditions);
    this.#times = { ...times, nodeTimeoutMs: random.pick([times.nodeTimeoutMs, TTL_MS]) };
    this.#constantProposal = conditions.skewMs === 'unbounded' && random.chance(0.5);
    this.#pickEvent = random.weightedPicker({
      deliver: 60,
      acquire: 12,
      release: repeatedRequests ? 0 : 5,
      renew: repeatedRequests ? 0 : 5,
      die: random.pick([0, 1]),
      timeOut: expiry === 'random' && !repeatedRequests ? upTo(8) : 0,
      expireLock: expiry === 'random' ? (repeatedRequests ? 40 : 2) + upTo(20) : 0,
      delayMessages: repeatedRequests ? 4 : upTo(4),
      pause: expiry === 'timed' ? upTo(3) : 0,
      setClock: upTo(4),
      restart: dataLoss ? 0.3 + upTo(3) : 0,
      restartAll: dataLoss ? upTo(1) : 0,
      saveSnapshot: oldData ? 2 : 0,
      expireFence: dataLoss ? upTo(2) : 0,
    });
    const settings = { retentionMs: conditions.retentionMs ?? RETENTION_MS, quarantineMs: times.quarantineMs };
    this.#nodes = Array.from({ length: conditions.nodes }, () => new Node(settings, this.#nodeClock()));
    for (const node of this.#nodes) node.endQuarantine();
    if (oldData) for (const node of this.#nodes) this.#snapshots.set(node, node.snapshot());
    const faults = {
      lossRate: repeatedRequests ? 0 : upTo(0.2),
      duplicationRate: repeatedRequests ? random.between(0.5, 0.9) : upTo(0.5),
      disconnectedRate: repeatedRequests ? 0 : upTo(0.1),
    };
    this.#network = new Network(this.#nodes, faults, random, () => this.#nowMs, trace);
    this.#instances = Array.from({ length: INSTANCES }, () => this.#startInstance());
  }

  async run(): Promise<void> {
    // Long locks and quarantines keep the keys taken for many steps.
    const steps = this.#times.longTtlMs > TTL_MS ? 3 * STEPS : STEPS;
    for (let step = 0; step < steps; step++) {
      this.#nowMs += this.#random.between(0.01, this.#maxStepMs);
      if (this.conditions.expiry === 'timed') this.#network.timeOutDue();
      for (const instance of this.#instances) instance.runDueTimers();
      this.#runEvent();
      await new Promise((resolve) => setImmediate(resolve)); // all promises that depend on this event settle
    }
  }

  #runEvent(): void {
    const random = this.#random;
    const instance = random.pick(this.#instances);
    const node = random.pick(this.#nodes);
    const { longTtlMs, minHoldMs } = this.#times;
    switch (this.#pickEvent()) {
      case 'deliver':
        for (let left = 1 + random.below(this.#nodes.length); left > 0 && this.#network.hasMessages; left--)
          this.#network.deliver();
        return;
      case 'acquire':
        if (instance.isIdle) instance.acquire(this.#randomKeys(), random.pick([TTL_MS, longTtlMs]));
        return;
      case 'release':
        return instance.release(random.chance(0.2) ? random.below(minHoldMs) : 0);
      case 'renew':
        if (instance.renewableLocks.length > 0) void instance.renew(random.pick(instance.renewableLocks));
        return;
      case 'die':
        instance.die();
        this.#instances[this.#instances.indexOf(instance)] = this.#startInstance();
        return;
      case 'timeOut':
        return this.#network.timeOutAny();
      case 'delayMessages':
        return this.#network.delay(instance);
      case 'expireLock':
        return this.#expireLock(node, random.pick(this.#keys));
      case 'pause':
        this.#nowMs += random.between(0, random.pick([TTL_MS, longTtlMs]));
        return;
      case 'setClock':
        instance.skewMs = this.#randomSkewMs();
        return;
      case 'restart':
        return this.#restart(node);
      case 'restartAll':
        return this.#nodes.forEach((each) => this.#restart(each));
      case 'saveSnapshot':
        this.#snapshots.set(node, node.snapshot());
        return;
      case 'expireFence':
        return node.expireFence(random.pick(this.#keys));
    }
  }

  #randomKeys(): readonly string[] {
    const first = this.#random.pick(this.#keys);
    const second = this.#random.pick(this.#keys);
    return first === second || this.#random.chance(0.5) ? [first] : [first, second].sort();
  }

  #expireLock(node: ModelNode, key: string): void {
    this.trace?.(`n${this.#nodes.indexOf(node)} expires the lock on ${key} of ${node.holder(key)}`);
    node.expireLock(key);
  }

  #restart(node: ModelNode): void {
    const index = this.#nodes.indexOf(node);
    const restore = this.#snapshots.get(node);
    this.trace?.(`n${index} restarts ${restore ? 'with old data' : 'without data'}`);
    if (restore) restore();
    else node.forgetAll();
    // Mutual exclusion relies on a restart that closes the connections. Tokens don't, so there the harsher condition applies: requests survive the restart.
    if (this.conditions.expiry === 'timed') this.#network.disconnect(index);
  }

  #startInstance(): Instance {
    const settings = {
      name: `p${++this.#started}`,
      clockRate: this.#randomClockRate(),
      nodeTimeoutMs: this.#times.nodeTimeoutMs,
      quarantineMs: this.#times.quarantineMs,
      constantProposal: this.#constantProposal,
    };
    const instance = new Instance(settings, this.#network, this.#random, () => this.#nowMs, this.checker, this.trace);
    instance.skewMs = this.#randomSkewMs();
    return instance;
  }

  /** The clock of a node can be as wrong as the clocks of the instances, but nobody sets it during a run. */
  #nodeClock(): () => number {
    const clockRate = this.#randomClockRate();
    const startMs = Math.floor(EPOCH_MS + this.#randomSkewMs());
    return this.conditions.expiry === 'timed' ? () => startMs + Math.floor(this.#nowMs * clockRate) : () => startMs;
  }

  #randomClockRate(): number {
    if (this.conditions.expiry !== 'timed') return 1;
    return 1 + this.#random.between(-CLOCK_RATE_ERROR, CLOCK_RATE_ERROR);
  }

  #randomSkewMs(): number {
    const { skewMs } = this.conditions;
    return this.#random.between(-1, 1) * (skewMs === 'unbounded' ? WEEKS_MS : skewMs);
  }
}

export async function simulate(seed: number, conditions: Conditions, trace?: Trace): Promise<RunResult> {
  const simulation = new Simulation(seed, conditions, trace);
  await simulation.run();
  return { seed, grants: simulation.checker.grantCount, violations: simulation.checker.violations };
}
