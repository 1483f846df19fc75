import { setImmediate } from 'node:timers/promises';
import { formatTime } from '../../../../lib/common/errors.js';
import type { JobCall, Tick } from '../../../../lib/jobs/job.js';
import type { HeldLock } from '../../../../lib/locks/held-lock.js';
import { LockManager } from '../../../../lib/locks/lock-manager.js';
import type { Lock } from '../../../../lib/locks/lock.js';
import type { LockStore } from '../../../../lib/stores/lock-store.js';
import { MemoryStore } from '../../../../lib/stores/memory.store.js';
import type { RunResult, Trace } from '../campaign.js';
import { Prng } from '../prng.js';
import { SimulatedProcess } from '../simulated-process.js';
import { EPOCH_MS, Timeline } from '../timeline.js';
import type { Scenario } from './scenarios.js';

const DAY_MS = 86_400_000;
/** Each day begins this long before the jobs are due. After `AWAKE_MS`, all processes sleep until the next one. */
const DUE_MS = 30_000;
const AWAKE_MS = 170_000;
const timeAfter = (time: number) => (Math.floor((time - EPOCH_MS - DUE_MS) / DAY_MS) + 1) * DAY_MS + EPOCH_MS + DUE_MS;
const schedule = { text: 'daily', timeAfter };
const CATCH_UP_MS = { billing: 3_600_000, report: undefined };
const METHODS = ['acquire', 'renew', 'release', 'markDone', 'isDone', 'inspect', 'appendToLog', 'readLogs'] as const;
const NIGHTS = {
  calm: 8,
  crash: 3,
  deploy: 3,
  downtime: 2,
  outage: 2,
  everything: 2,
  poison: 1,
  error: 1,
  'data loss': 2,
};

type Key = keyof typeof CATCH_UP_MS;
interface Instance {
  readonly process: SimulatedProcess;
  readonly locks: LockManager;
}

/** Three instances with real lock managers run two daily jobs, one of them with `catchUp`. Their clocks are up to 16 s apart. */
class Simulation {
  readonly violations: string[] = [];
  grants = 0;
  readonly #timeline = new Timeline();
  readonly #server: SimulatedProcess;
  readonly #instances = new Set<Instance>();
  readonly #runs = new Map<string, { starts: number; isCompleted?: true; isMarked?: true }>();
  #store: MemoryStore;
  #night: keyof typeof NIGHTS = 'calm';
  #isDown = false;
  #warnings: string[] = [];
  #processes = 0;

  constructor(
    private readonly prng: Prng,
    private readonly scenario: Scenario,
    private readonly trace?: Trace,
  ) {
    this.#server = new SimulatedProcess('store', 1, this.#timeline, prng);
    this.#store = new MemoryStore(this.#server);
  }

  async run() {
    const pickNight = this.prng.weightedPicker(NIGHTS);
    for (let count = 0; count < 3; count++) this.#start();
    for (let day = 0; day < 365 && this.violations.length === 0; day++) {
      this.#night = this.scenario.night ?? pickNight();
      this.#warnings = [];
      this.#log(`a night with: ${this.#night}`);
      this.#planFaults();
      await this.#advance(AWAKE_MS);
      for (const key of ['billing', 'report'] as const) this.#check(key, EPOCH_MS + day * DAY_MS + DUE_MS);
      // A crash loop would go on for the whole day.
      if (this.violations.length > 0) return;
      for (const { process } of this.#instances) process.pause(DAY_MS - AWAKE_MS);
      await this.#advance(DAY_MS - AWAKE_MS);
    }
  }

  #check(key: Key, time: number) {
    const { starts, isCompleted } = this.#runOf(key, time);
    if (isCompleted) return;
    const isReported = this.#warnings.some((line) =>
      line.includes(`.${key} (daily) is completed for ${formatTime(new Date(time))}`),
    );
    if (!isReported) this.violations.push(`run is neither completed nor reported: ${key}`);
    // An outage can use up attempts that never start.
    const mustComplete =
      key === 'billing' && starts < 3 && ['calm', 'crash', 'deploy', 'downtime'].includes(this.#night);
    if (mustComplete) this.violations.push(`run was not caught up: ${key}`);
  }

  #planFaults() {
    const { prng } = this;
    const has = (fault: string) => this.#night === fault || this.#night === 'everything';
    const at = (fromMs: number, toMs: number, fault: () => unknown) =>
      this.#timeline.schedule(DUE_MS + prng.between(fromMs, toMs), fault);
    for (const instance of this.#instances) {
      if (has('crash') && prng.chance(0.7)) at(-9000, 15_000, () => this.#replace(instance, 'crash', 3000));
      if (has('deploy')) at(-20_000, 15_000, () => this.#replace(instance, 'shutdown', 0));
      if (this.#night === 'downtime') at(-20_000, -10_000, () => this.#replace(instance, 'shutdown', 50_000));
    }
    if (has('outage')) {
      at(-15_000, 10_000, () => (this.#isDown = true));
      at(10_000, 40_000, () => (this.#isDown = false));
    }
    // After the last tick, because no mark can stop an instance whose scheduler is due after the loss.
    if (this.#night === 'data loss') at(10_000, 30_000, () => (this.#store = new MemoryStore(this.#server)));
  }

  async #replace(instance: Instance, how: 'crash' | 'shutdown', afterMs: number) {
    if (!this.#instances.delete(instance)) return;
    this.#log(`${instance.process.name} ends: ${how}`);
    this.#timeline.schedule(afterMs, () => this.#start());
    if (how === 'shutdown') await instance.locks.shutdown(3000);
    instance.process.alive = false;
  }

  #start() {
    const process = new SimulatedProcess(`p${++this.#processes}`, 1, this.#timeline, this.prng);
    process.skewMs = Math.round(this.prng.between(-8000, 8000));
    const warn = (line: string) => this.#log(`${process.name}: ${this.#warnings[this.#warnings.push(line) - 1]}`);
    const locks = new LockManager(this.#connect(process), { defaults: { ttl: 10 }, log: { warn } }, process);
    const instance = { process, locks };
    const jobs = locks.scheduledJobs;
    this.#instances.add(instance);
    const registered = (['billing', 'report'] as const).map((key) => {
      // Deployments rename the class.
      const method = `${this.prng.pick(['Jobs', 'Tasks'])}.${key}`;
      const identity = jobs.identities.identify({ method, keys: [key], givenName: undefined, schedule: 'daily' });
      const job = { ...identity, key, catchUpMs: CATCH_UP_MS[key], mode: undefined };
      const fire = (tick: Tick) => {
        const withLock: JobCall['withLock'] = (changes, run) =>
          locks.withSettings([key], { ...locks.context.defaults, ...changes }, (lock) =>
            run(lock as HeldLock, () => this.#work(instance, key, tick.time!, lock)),
          );
        jobs.run({ job, keys: [key], settings: {} as JobCall['settings'], withLock }, tick).catch(() => undefined);
      };
      const plan = (time: number) =>
        process.timers.start(() => {
          plan(timeAfter(time));
          fire({ time, nextTime: timeAfter(time), schedule });
        }, time - process.clock.wall());
      plan(timeAfter(process.clock.wall()));
      return { ...job, fire, schedule: () => schedule, isActive: () => true, hasOwnZone: true };
    });
    jobs.monitor.start(registered);
  }

  async #work(instance: Instance, key: Key, time: number, { signal }: Lock) {
    const run = this.#runOf(key, time);
    this.grants++;
    this.#log(`${instance.process.name} starts ${key}`);
    if (run.isMarked) this.violations.push(`run that is marked as done started again: ${key}`);
    if (++run.starts > 3 && key === 'billing') this.violations.push(`more than three attempts: ${key}`);
    for (let step = this.prng.below(12); step >= 0; step--) {
      await new Promise<void>((resolve) => instance.process.timers.start(resolve, 1000));
      signal.throwIfAborted();
      if (this.#night === 'error') throw new RangeError();
      if (this.#night === 'poison') await new Promise(() => void this.#replace(instance, 'crash', 3000));
    }
    run.isCompleted = true;
  }

  #runOf(key: string, time: number) {
    const name = `${key} ${time}`;
    return this.#runs.get(name) ?? this.#runs.set(name, { starts: 0 }).get(name)!;
  }

  /** Requests and replies take a few ms, and an outage can swallow either. */
  #connect(process: SimulatedProcess): LockStore {
    const send = async (method: (typeof METHODS)[number], args: string[]) => {
      await new Promise<void>((resolve) => this.#timeline.schedule(2, resolve));
      const mutated = this.scenario.mutate?.(this.#store);
      const result = this.#isDown
        ? 'lost'
        : await Reflect.apply(mutated?.[method] ?? this.#store[method], this.#store, args);
      const [, time] = (method === 'markDone' && result === true && /^\S+ at (\S+)$/.exec(args[2]!)) || [];
      if (time) this.#runOf(args[0]!, Date.parse(time)).isMarked = true;
      await new Promise<void>((resolve) => process.timers.start(resolve, this.prng.between(1, 30)));
      if (this.#isDown || result === 'lost') throw new Error('not connected');
      return result;
    };
    const methods = METHODS.map((method) => [method, (...args: string[]) => send(method, args)]);
    return { ...Object.fromEntries(methods), clockCorrection: () => -process.skewMs };
  }

  async #advance(ms: number) {
    const endMs = this.#timeline.nowMs + ms;
    this.#timeline.schedule(ms, () => undefined);
    while (this.#timeline.runNext(endMs)) await setImmediate();
  }

  #log(event: string) {
    this.trace?.(`${new Date(EPOCH_MS + this.#timeline.nowMs).toISOString()} ${event}`);
  }
}

export async function simulate(seed: number, scenario: Scenario, trace?: Trace): Promise<RunResult> {
  const simulation = new Simulation(new Prng(seed), scenario, trace);
  await simulation.run();
  return { seed, grants: simulation.grants, violations: simulation.violations };
}
