import { setImmediate } from 'node:timers/promises';
import { formatTime } from '../../../../lib/common/errors.js';
import { toCatchUp } from '../../../../lib/jobs/catch-up.options.js';
import { findSchedulerScope, runScheduledCode, runWithTick } from '../../../../lib/jobs/job.js';
import type { Job, JobTrigger, Tick } from '../../../../lib/jobs/job.js';
import type { JobStatus } from '../../../../lib/jobs/reporting/job-status.js';
import type { Lock } from '../../../../lib/locks/lock.js';
import { LockManager } from '../../../../lib/manager/lock-manager.js';
import type { LockStore } from '../../../../lib/stores/lock-store.js';
import type { LogArchive } from '../../../../lib/stores/support/shared-logs.js';
import { ArchivingStore } from '../../../support/archiving-store.js';
import type { RunResult, Trace } from '../campaign.js';
import { Prng } from '../prng.js';
import { SimulatedProcess } from '../simulated-process.js';
import { EPOCH_MS, Timeline } from '../timeline.js';
import { Account, findDifference } from './account.js';
import { findPromisedRanges } from './promised-starts.js';
import { EPISODES, STORE_METHODS, type Episode, type OpenRunScenario } from './scenarios.js';

const WITHIN_PERIODS = 8;
/** After this time without a fault, each attempt has been made, and each instance has read all jobs. */
const CALM_MS = 150_000;

/** `usage` has `times: 'all'`. */
type Key = 'usage' | 'sync' | 'report';
interface Instance {
  readonly process: SimulatedProcess;
  readonly locks: LockManager;
}

/**
 * Two instances run jobs through episodes of faults. After each one, the reports must agree with the simulation's own
 * accounts, before and after an operator has retried or resolved some of the runs that they name.
 */
class OpenRunSimulation {
  readonly violations: string[] = [];
  grants = 0;
  readonly #timeline = new Timeline();
  readonly #server: SimulatedProcess;
  readonly #instances = new Set<Instance>();
  readonly #accounts: Record<Key, Account>;
  #promised: ReturnType<typeof findPromisedRanges> = [];
  #store: ArchivingStore;
  #episode: Episode | undefined;
  #isDown = false;
  /** What happens to the runs of `usage`, and with which probability. */
  #defect: { readonly kind: 'error' | 'crash' | 'slow'; readonly chance: number } | undefined;
  #latestStart = 0;
  #processes = 0;

  constructor(
    private readonly prng: Prng,
    private readonly scenario: OpenRunScenario,
    private readonly trace?: Trace,
  ) {
    this.#server = new SimulatedProcess('store', 1, this.#timeline, prng);
    this.#store = new ArchivingStore(this.#server);
    const open = (): Account => new Account(this.#timeAfter(EPOCH_MS), scenario.periodMs);
    this.#accounts = { usage: open(), sync: open(), report: open() };
  }

  async run(): Promise<void> {
    this.#startAll();
    await this.#calmDown();
    for (let count = 0; count < this.scenario.episodes && this.violations.length === 0; count++) {
      const since = this.#timeAfter(this.#now);
      const episode = (this.#episode = this.scenario.episode ?? this.prng.pick(EPISODES));
      this.#log(`an episode with: ${episode}`);
      this.#promised = [];
      await this.#play(episode);
      this.#defect = undefined;
      await this.#calmDown();
      this.#episode = undefined;
      if (episode === 'downtime') await this.#auditDowntime(since);
      await this.#audit();
      for (let actions = this.prng.below(6); actions > 0; actions--) await this.#operate();
      await this.#calmDown();
      await this.#audit();
    }
  }

  get #now(): number {
    return EPOCH_MS + this.#timeline.nowMs;
  }

  readonly #timeAfter = (time: number): number => {
    const { periodMs } = this.scenario;
    return (Math.floor((time - EPOCH_MS) / periodMs) + 1) * periodMs + EPOCH_MS;
  };

  async #play(episode: Episode): Promise<void> {
    const { prng } = this;
    switch (episode) {
      case 'error':
      case 'crash':
      case 'slow':
        this.#defect = { kind: episode, chance: prng.pick([0.7, 1]) };
        await this.#passPeriods(2, 9);
        this.#defect = undefined;
        return episode === 'slow' ? this.#passPeriods(12, 13) : undefined;
      case 'downtime':
        return this.#stayAway(() => this.#passPeriods(3, prng.pick([6, 14, 130])));
      case 'restarts':
        for (let count = 0; count < 3; count++) {
          await this.#stayAway(() => this.#passPeriods(1, 12));
          await this.#advance(prng.between(500, 8000));
        }
        return;
      case 'pauses':
        return this.#pauseWithBacklog();
      case 'outage':
        await this.#passPeriods(0, 1);
        this.#isDown = true;
        await this.#passPeriods(1, 12);
        this.#isDown = false;
        return;
      case 'data loss':
        this.#store = new ArchivingStore(this.#server);
    }
  }

  /** A pause begins while missed times wait, and can end just before a scheduled time. */
  async #pauseWithBacklog(): Promise<void> {
    for (let count = this.prng.below(3); count >= 0; count--) {
      await this.#stayAway(() => this.#passPeriods(0, 5));
      await this.#advance(this.prng.between(0, 6000));
      const pause = { since: Math.round(this.#now), until: Infinity };
      await this.#operator.pauseJob('Jobs.usage');
      this.#accounts.usage.pauses.push(pause);
      this.#log('the operator pauses the job');
      await this.#passPeriods(0, 4);
      if (this.prng.chance(0.5)) await this.#advance(this.#timeAfter(this.#now + 500) - 500 - this.#now);
      await this.#operator.resumeJob('Jobs.usage');
      pause.until = Math.round(this.#now);
      this.#log('the operator resumes the job');
      await this.#advance(this.prng.between(0, 6000));
    }
  }

  async #stayAway(wait: () => Promise<void>): Promise<void> {
    for (const { locks, process } of this.#instances) void locks.shutdown(3000).then(() => (process.alive = false));
    this.#instances.clear();
    await wait();
    this.#startAll();
  }

  /** Like the command line, it remembers nothing. */
  get #operator(): LockManager {
    return new LockManager(this.#store, {}, this.#server);
  }

  async #statusOf(key: Key): Promise<JobStatus> {
    return (await this.#operator.jobs()).find(({ name }) => name === `Jobs.${key}`)!;
  }

  async #operate(): Promise<void> {
    const { name, incomplete } = await this.#statusOf('usage');
    if (!incomplete || incomplete.retry) return;
    const account = this.#accounts.usage;
    const times = account.timesOf(incomplete);
    if (this.scenario.isLoop || this.prng.chance(0.4)) {
      this.#log(`the operator resolves ${times.length} from ${formatTime(incomplete.scheduledAt)}`);
      await this.#operator.resolveJob(name);
      for (const time of times) account.resolved.add(time);
      return this.#advance(5000);
    }
    const at = new Date(this.prng.pick(times));
    this.#log(`the operator retries ${formatTime(at)}`);
    this.#defect = { kind: 'error', chance: 0.2 };
    await this.#operator.retryJob(name, { at });
    await this.#advance(10_000);
    this.#defect = undefined;
    await this.#calmDown();
  }

  async #audit(): Promise<void> {
    const managers = [this.#operator, ...[...this.#instances].map(({ locks }) => locks)];
    const reports = Promise.all(managers.map((locks) => locks.health()));
    await this.#advance(2000);
    const isHealthy = (await reports).map(({ incompleteJobs }) => !incompleteJobs?.includes('Jobs.usage'));
    this.violations.push(...this.#accounts.usage.compareOpenRuns(await this.#statusOf('usage'), isHealthy, this.#now));
  }

  async #auditDowntime(since: number): Promise<void> {
    const { periodMs } = this.scenario;
    for (const { job, first, last, at } of this.#promised) {
      const account = this.#accounts[job as Key];
      // The next scheduled time can end the window of a run that was about to start.
      if (periodMs - ((at - EPOCH_MS) % periodMs) < 10_000) continue;
      const promised = account.timesBetween(first, last);
      this.violations.push(...findDifference('promised time has had no run', promised, [...account.started]));
    }
    if (!this.#keys.includes('report')) return;
    const { report } = this.#accounts;
    const at = new Date(this.prng.pick(report.openAt(this.#now).filter((time) => time >= since)));
    await this.#operator.retryJob('Jobs.report', { at });
    await this.#calmDown();
    this.violations.push(...report.compareMissedTimes(await this.#statusOf('report'), since, this.#now));
  }

  get #keys(): readonly Key[] {
    return ['usage', ...(this.scenario.otherJobs ?? [])];
  }

  #startAll(): void {
    this.#start();
    this.#start();
  }

  #start(): void {
    const process = new SimulatedProcess(`p${++this.#processes}`, 1, this.#timeline, this.prng);
    process.skewMs = Math.round(this.prng.between(-1000, 1000));
    const warn = (line: string): void => {
      this.#promised.push(...findPromisedRanges(line, this.#now));
      this.#log(`${process.name}: ${line}`);
    };
    const locks = new LockManager(this.#connect(process), { defaults: { ttl: 10 }, log: { warn } }, process);
    const instance = { process, locks };
    this.#instances.add(instance);
    this.#log(`${process.name} starts`);
    const scheduled = this.#keys.map((key) => this.#schedule(instance, key));
    const jobs = scheduled
      .filter(({ job }) => job.kind === 'cron')
      .map(({ job, trigger }) => ({ describe: () => job, trigger, hasOwnZone: true }));
    const host = { jobs, findCaller: () => scheduled[0]!.trigger, isReady: () => true };
    locks.scheduledJobs.start(host, { warn, error: warn, debug: () => undefined });
  }

  #describe({ scheduledJobs }: LockManager, key: Key): Job {
    const within = `${WITHIN_PERIODS * this.scenario.periodMs}ms` as const;
    const catchUp = {
      usage: toCatchUp({ within, attempts: 2, retryErrors: true, times: 'all' }),
      sync: toCatchUp(within),
      report: { catchUpMs: undefined },
    }[key];
    const description = { method: `Jobs.${key}`, keys: [key], givenName: undefined, schedule: undefined };
    const job = { ...scheduledJobs.identify(description), ...catchUp };
    if (key !== 'usage' || !this.scenario.isLoop) return { ...job, key, kind: 'cron' };
    scheduledJobs.addCalledMethod({ ...job, kind: 'called' });
    return { ...job, key, kind: 'called', variant: key };
  }

  #schedule(instance: Instance, key: Key): { job: Job; trigger: JobTrigger } {
    const { process, locks } = instance;
    const schedule = { text: 'regular', zone: 'UTC', timeAfter: this.#timeAfter };
    const job = this.#describe(locks, key);
    const fire = (tick: Tick): Promise<unknown> =>
      runWithTick({ ...tick, caller: key }, () => {
        const work = (lock: Lock): Promise<void> => this.#work(instance, key, tick, lock);
        const ended = runScheduledCode(() => locks.scheduledJobs.run(job, tick, [key], locks.context.defaults, work));
        locks.scheduledJobs.ticked(findSchedulerScope()!);
        return ended;
      });
    const plan = (time: number): unknown =>
      process.timers.start(() => {
        plan(this.#timeAfter(time));
        void fire({ time, nextTime: this.#timeAfter(time), schedule });
      }, time - process.clock.wall());
    plan(this.#timeAfter(process.clock.wall()));
    const state = { isOn: true, since: process.clock.wall() };
    return { job, trigger: { fire, schedule: () => schedule, switch: () => state } };
  }

  async #work(instance: Instance, key: Key, tick: Tick, { signal }: Lock): Promise<void> {
    const [account, time] = [this.#accounts[key], tick.time!];
    const defect = key === 'usage' && this.#defect && this.prng.chance(this.#defect.chance) && this.#defect.kind;
    this.grants++;
    this.#log(`${instance.process.name} starts ${key} for ${formatTime(new Date(time))}: ${defect || 'works'}`);
    if (key === 'usage' && tick.repeat?.reason !== 'requested') this.#checkOrder(time);
    account.started.add(time);
    const durationMs = defect === 'slow' ? this.prng.between(1, 11) * this.scenario.periodMs : 1000;
    await new Promise<void>((resolve) => instance.process.timers.start(resolve, durationMs));
    signal.throwIfAborted();
    if (defect === 'error') throw new RangeError();
    if (defect === 'crash') await new Promise(() => this.#crash(instance));
    account.completed.add(time);
    if (this.#episode === 'outage') account.doubtful.add(time);
  }

  #checkOrder(time: number): void {
    if (time < this.#latestStart) this.violations.push(`run started after a later one: ${formatTime(new Date(time))}`);
    this.#latestStart = Math.max(this.#latestStart, time);
  }

  #crash(instance: Instance): void {
    instance.process.alive = false;
    if (this.#instances.delete(instance)) this.#timeline.schedule(3000, () => this.#start());
  }

  #connect(process: SimulatedProcess): LockStore {
    const send = async <T>(request: () => Promise<T>): Promise<T> => {
      const wasDown = this.#isDown;
      const result = wasDown ? undefined : await request();
      await new Promise<void>((resolve) => process.timers.start(resolve, this.prng.between(1, 30)));
      if (wasDown || this.#isDown) throw new Error('not connected');
      return result as T;
    };
    const methods = STORE_METHODS.map((method) => [
      method,
      (...args: unknown[]) => send(() => Reflect.apply(this.#store[method], this.#store, args)),
    ]);
    const { rewrite = (entry: string) => entry } = this.scenario;
    const logArchive: LogArchive = {
      replace: (log, removed, added, ms) =>
        send(() => this.#store.logArchive.replace(log, removed, added.map(rewrite), ms)),
      add: (log, entries, ms) => send(() => this.#store.logArchive.add(log, entries.map(rewrite), ms)),
      read: (queries) => send(() => this.#store.logArchive.read(queries)),
    };
    return { ...Object.fromEntries(methods), logArchive, clockCorrection: () => -process.skewMs };
  }

  /** Ends between two scheduled times. */
  #calmDown(): Promise<void> {
    const { periodMs } = this.scenario;
    return this.#advance(this.#timeAfter(this.#now + CALM_MS - periodMs / 2) + periodMs / 2 - this.#now);
  }

  #passPeriods(least: number, most: number): Promise<void> {
    return this.#advance(this.prng.between(least, most) * this.scenario.periodMs);
  }

  async #advance(ms: number): Promise<void> {
    const endMs = this.#timeline.nowMs + ms;
    this.#timeline.schedule(ms, () => undefined);
    await setImmediate();
    while (this.#timeline.runNext(endMs)) await setImmediate();
  }

  #log(event: string): void {
    this.trace?.(`${new Date(this.#now).toISOString()} ${event}`);
  }
}

export async function simulate(seed: number, scenario: OpenRunScenario, trace?: Trace): Promise<RunResult> {
  const simulation = new OpenRunSimulation(new Prng(seed), scenario, trace);
  await simulation.run();
  return { seed, grants: simulation.grants, violations: simulation.violations };
}
