import { pause } from '../../../../lib/common/promises.js';
import type { Lock } from '../../../../lib/locks/lock.js';
import { LockManager } from '../../../../lib/manager/lock-manager.js';
import { RedlockStore } from '../../../../lib/stores/redis/redlock.store.js';
import type { RunResult, Trace } from '../campaign.js';
import { Prng } from '../prng.js';
import { SimulatedProcess } from '../simulated-process.js';
import { EPOCH_MS, Timeline } from '../timeline.js';
import { Connection } from './connection.js';
import { RollCallRedis } from './roll-call-redis.js';
import type { Fault, Scenario } from './scenarios.js';

export interface RestartsRunResult extends RunResult {
  readonly earlyEnds: number;
  readonly reclaims: number;
}

interface Instance {
  readonly process: SimulatedProcess;
  readonly connection: Connection;
  readonly store: RedlockStore;
  readonly locks: LockManager;
  readonly hasQuarantine: boolean;
  /** Until then, it can't connect. */
  cutUntil: number;
  isClosing: boolean;
}

interface Holding {
  readonly instance: Instance;
  readonly lock: Lock;
  /** The end of a `minHold` whose release Redis has confirmed. */
  keptUntil: number;
  isForced: boolean;
}

const KEYS = ['a', 'b', 'c', 'd'];
const FAULTS_PER_RUN = 20;
/** Each fault has taken effect by then. */
const SHORTEST_GAP_MS = 100;
const LONGEST_RECONNECT_MS = 300;
/** The longest pause of a client of the application before it connects again. */
const SLOW_RECONNECT_MS = 5000;
const MOST_INSTANCES = 5;
/** Shorter than an entry of the roster lasts after its last check-in. */
const SHORT_ABSENCE_MS = 40_000;

/** Lock managers on one Redis that keeps restarting, while the assumptions in docs/safety.md hold. */
class Simulation {
  readonly violations: string[] = [];
  readonly redis: RollCallRedis;
  grants = 0;
  reclaims = 0;
  readonly #timeline = new Timeline();
  readonly #prng: Prng;
  readonly #ttlMs: number;
  readonly #instances: Instance[] = [];
  /** The last grant of each key. */
  readonly #holdings = new Map<string, Holding>();
  readonly #forcedOwners = new Set<string>();
  #started = 0;
  #loadSnapshot: (() => void) | undefined;
  #downUntil = 0;
  /** When Redis has last lost data, in its own time. */
  #lostAt = Number.NEGATIVE_INFINITY;
  #earlyEndsAtLoss = 0;
  #isOver = false;

  constructor(
    seed: number,
    private readonly scenario: Scenario,
    private readonly trace: Trace | undefined,
  ) {
    this.#prng = new Prng(seed);
    this.#ttlMs = this.#prng.pick(scenario.ttls);
    this.redis = new RollCallRedis(() => this.#serverMs, scenario.variant);
    this.redis.onMessage = (channel, message) => {
      for (const { connection } of this.#instances) connection.published(channel, message);
    };
    this.redis.onReclaim = (value) => {
      this.reclaims++;
      if (this.#forcedOwners.has(value)) this.#report(`a forced release of ${value} was undone`);
    };
  }

  async run(): Promise<void> {
    for (let count = 0; count < 3; count++) this.#timeline.schedule(count * SHORTEST_GAP_MS, () => this.#start());
    this.#timeline.schedule(1000, () => this.#injectFault(FAULTS_PER_RUN));
    while (!this.#isOver && this.violations.length === 0 && this.#timeline.runNext(Number.POSITIVE_INFINITY)) {
      if (!this.#timeline.hasActivity) continue;
      this.#timeline.hasActivity = false;
      await new Promise((resolve) => setImmediate(resolve)); // all promises that depend on this event settle
    }
  }

  get #serverMs(): number {
    return EPOCH_MS + Math.floor(this.#timeline.nowMs);
  }

  /** Whether an earlier instance has noticed the last loss. A new instance must not ask before that. */
  get #isLossNoticed(): boolean {
    return this.redis.earlyEnds > this.#earlyEndsAtLoss || (this.redis.marker ?? -1) >= this.#lostAt;
  }

  /** Whether an instance without a quarantine can ask without giving a key two holders. */
  get #isOpen(): boolean {
    return this.#isLossNoticed && (this.redis.marker ?? 0) + this.#ttlMs <= this.#serverMs;
  }

  #injectFault(faultsLeft: number): void {
    const prng = this.#prng;
    const { isSmooth, faults, gapsMs } = this.scenario;
    if (isSmooth && !this.#isOpen) this.#report('a pause has lasted although each instance was back');
    if (faultsLeft === 0) return void (this.#isOver = true);
    const index = gapsMs ? (FAULTS_PER_RUN - faultsLeft) % faults.length : prng.below(faults.length);
    const fault = faults[index]!;
    this.#trace(fault);
    this.#inject(fault);
    const longestMs = gapsMs?.[index] ?? prng.pick([500, 5000, this.#ttlMs, 2 * this.#ttlMs]);
    const waitMs = fault === 'join in outage' || fault === 'reboot' ? 2000 : 0;
    const gapMs = isSmooth
      ? waitMs + prng.between(6500, 15_000)
      : prng.between(gapsMs ? longestMs / 2 : SHORTEST_GAP_MS, longestMs);
    this.#timeline.schedule(gapMs, () => this.#injectFault(faultsLeft - 1));
  }

  #inject(fault: Fault): void {
    const prng = this.#prng;
    const { hasSteadyInstance, gapsMs } = this.scenario;
    const candidates = this.#instances.slice(hasSteadyInstance ? 1 : 0).filter(({ isClosing }) => !isClosing);
    const victim = gapsMs || candidates.length === 0 ? candidates.at(-1) : prng.pick(candidates);
    const absenceMs = prng.between(0, hasSteadyInstance ? prng.pick([1, 1, 8]) * this.#ttlMs : SHORT_ABSENCE_MS);
    switch (fault) {
      case 'restart':
        return this.#restart(prng.between(0, 1000));
      case 'outage':
        return this.#restart(prng.between(0, prng.pick([20_000, 150_000])));
      case 'snapshot':
        return void (this.#loadSnapshot = this.redis.snapshot());
      case 'flush':
        return this.#loseData();
      case 'freeze':
        return victim?.process.pause(absenceMs);
      case 'cut':
        return victim && this.#disconnect(victim, absenceMs);
      case 'join':
        return this.#join();
      case 'join in outage':
        return this.#joinInOutage(false);
      case 'join in crash loop':
        return this.#joinInOutage(true);
      case 'reboot':
        return this.#reboot();
      case 'leave':
        return victim && this.#close(victim);
      case 'crash':
        return victim && this.#remove(victim);
      case 'force':
        return this.#forceRelease(prng.pick(KEYS));
    }
  }

  #restart(downMs: number): void {
    this.#downUntil = Math.max(this.#downUntil, this.#timeline.nowMs + downMs);
    for (const instance of this.#instances) this.#disconnect(instance, 0);
    this.#loseData();
    this.redis.replaceProcess();
    if (this.#prng.chance(0.6)) this.#loadSnapshot?.();
  }

  #loseData(): void {
    this.redis.forgetAll();
    this.#lostAt = this.#serverMs;
    this.#earlyEndsAtLoss = this.redis.earlyEnds;
  }

  #disconnect(instance: Instance, ms: number): void {
    instance.cutUntil = Math.max(instance.cutUntil, this.#timeline.nowMs + ms);
    if (!instance.connection.isOpen) return;
    instance.connection.break();
    this.#reconnect(instance);
  }

  #reconnect(instance: Instance): void {
    const { process, connection } = instance;
    const waitMs = (): number => Math.max(instance.cutUntil, this.#downUntil) - this.#timeline.nowMs;
    this.#timeline.schedule(Math.max(0, waitMs()) + this.#prng.between(20, LONGEST_RECONNECT_MS), () =>
      process.run(() => (waitMs() > 0 ? this.#reconnect(instance) : connection.open())),
    );
  }

  #join(): void {
    const isHeard = this.#instances[0]!.connection.isListening;
    if (isHeard && this.#isLossNoticed && this.#instances.length < MOST_INSTANCES) this.#start();
  }

  /** The new instance is often the first to find Redis back. The first instance follows within the pause of its client. */
  #joinInOutage(crashesAgain: boolean): void {
    const [timeline, prng, earlier] = [this.#timeline, this.#prng, [...this.#instances]];
    if (!earlier[0]!.connection.isListening || !this.#isOpen || earlier.length >= MOST_INSTANCES) return;
    const downMs = prng.between(SHORTEST_GAP_MS, 1000);
    this.#restart(downMs);
    for (const instance of earlier) this.#disconnect(instance, downMs + prng.between(0, SLOW_RECONNECT_MS));
    this.#start();
    if (crashesAgain) timeline.schedule(downMs + 2 * LONGEST_RECONNECT_MS, () => this.#restart(0));
  }

  #reboot(): void {
    for (const instance of [...this.#instances]) this.#remove(instance);
    // No instance is left that knows of these locks, their `minHold` or their tokens.
    this.#holdings.clear();
    this.#restart(this.#prng.between(SHORTEST_GAP_MS, 1000));
    for (let count = 0; count < 3; count++) this.#start();
  }

  #start(): void {
    const [timeline, prng] = [this.#timeline, this.#prng];
    const kind = this.#started++ % 2 === 1 ? this.scenario.others : undefined;
    const process = new SimulatedProcess(`p${this.#started}`, 1 + prng.between(-0.004, 0.004), timeline, prng);
    const quarantineMs = kind === 'quarantine: 0' ? 0 : this.#ttlMs;
    const hasMetOutage = this.#downUntil > timeline.nowMs;
    const settings = { quarantineMs, hasMetOutage, variant: this.scenario.variant };
    const connection = new Connection(this.redis, process, settings, timeline, prng);
    const store = new RedlockStore(
      [connection],
      { nodeTimeoutMs: 1000, quarantineMs: 0, log: () => undefined },
      process,
    );
    const locks = new LockManager(store, { defaults: { ttl: `${this.#ttlMs}ms` } }, process);
    const instance = {
      process,
      connection,
      store,
      locks,
      hasQuarantine: quarantineMs > 0,
      cutUntil: 0,
      isClosing: false,
    };
    this.#instances.push(instance);
    this.#trace(`${process.name} starts ${kind ?? ''}`);
    if (hasMetOutage) this.#reconnect(instance);
    else connection.open();
    process.run(() => void this.#work(instance));
  }

  #close(instance: Instance): void {
    instance.isClosing = true;
    instance.process.run(() => {
      const holdings = [...this.#holdings.values()].filter((holding) => holding.instance === instance);
      void Promise.all(holdings.map(({ lock }) => lock.release()))
        .then(() => instance.locks.shutdown(1000))
        .then(() => instance.store.close())
        .then(() => this.#remove(instance));
    });
  }

  #remove(instance: Instance): void {
    instance.process.alive = false;
    instance.connection.break();
    this.#instances.splice(this.#instances.indexOf(instance), 1);
  }

  /** Only where the holder hears of it before the next fault. */
  #forceRelease(key: string): void {
    const [holding, owner, operator] = [this.#holdings.get(key), this.redis.holder(key), this.#instances[0]!];
    if (!holding || owner === undefined) return;
    const { connection, process } = holding.instance;
    if (!connection.isListening || process.isPaused || !operator.connection.isListening) return;
    holding.isForced = true;
    operator.process.run(() => {
      operator.store.forceRelease(key, owner).then(
        (isReleased) => isReleased && this.#forcedOwners.add(owner),
        () => undefined,
      );
    });
  }

  async #work(instance: Instance): Promise<void> {
    const { process, locks } = instance;
    const prng = this.#prng;
    while (!instance.isClosing) {
      await pause(process, prng.between(20, prng.pick([50, this.#ttlMs / 10])));
      if (!instance.hasQuarantine && !this.#isOpen) continue;
      const minHoldMs = prng.chance(0.3) ? this.#ttlMs / 2 : 0;
      const askedAt = this.#timeline.nowMs;
      const lock = await locks.tryAcquire(prng.pick(KEYS), { minHold: `${minHoldMs}ms` }).catch(() => null);
      if (!lock) continue;
      const holding = this.#granted(instance, lock);
      await pause(process, prng.between(0, prng.pick([0.05, 1.5]) * this.#ttlMs));
      const wasHeld = lock.held;
      if (this.scenario.isSmooth && !wasHeld) this.#report(`${lock.key} of ${process.name} was lost`);
      if (await lock.release()) holding.keptUntil = askedAt + minHoldMs * 0.98;
    }
  }

  #granted(instance: Instance, lock: Lock): Holding {
    const { key, fencingToken } = lock;
    const holding = { instance, lock, keptUntil: 0, isForced: false };
    // A frozen process reads its grant late.
    if (!lock.held) return holding;
    this.grants++;
    this.#trace(`${instance.process.name} has ${key}`);
    const last = this.#holdings.get(key);
    this.#holdings.set(key, holding);
    if (!last || last.isForced) return holding;
    const names = `${last.instance.process.name} and ${instance.process.name}`;
    if (last.instance.process.alive && last.lock.held) this.#report(`${key} has two holders: ${names}`);
    else if (this.#timeline.nowMs < last.keptUntil) this.#report(`${key} was granted within its minHold: ${names}`);
    else if (fencingToken <= last.lock.fencingToken) this.#report(`the token of ${key} has not risen: ${names}`);
    return holding;
  }

  #report(violation: string): void {
    this.#trace(`VIOLATION: ${violation}`);
    this.violations.push(violation);
  }

  #trace(event: string): void {
    this.trace?.(`${this.#timeline.nowMs.toFixed(1).padStart(10)} ${event}`);
  }
}

export async function simulate(seed: number, scenario: Scenario, trace?: Trace): Promise<RestartsRunResult> {
  const simulation = new Simulation(seed, scenario, trace);
  await simulation.run();
  const { grants, violations, reclaims, redis } = simulation;
  return { seed, grants, violations, reclaims, earlyEnds: redis.earlyEnds };
}
