import { setImmediate } from 'node:timers/promises';
import { formatTime } from '../../../../lib/common/errors.js';
import { toCatchUp } from '../../../../lib/jobs/catch-up.options.js';
import { currentTick, findSchedulerScope, runScheduledCode, runWithTick } from '../../../../lib/jobs/job.js';
import type { Job, JobTrigger, Switch, Tick } from '../../../../lib/jobs/job.js';
import type { JobStatus } from '../../../../lib/jobs/reporting/job-status.js';
import type { Lock } from '../../../../lib/locks/lock.js';
import { AwaitedWork } from '../../../../lib/locks/shutdown/task-group.js';
import { LockManager } from '../../../../lib/manager/lock-manager.js';
import { hostWith } from '../../../unit/locks/shutdown/hosts.js';
import type { RunResult, Trace } from '../campaign.js';
import { Prng } from '../prng.js';
import { SimulatedProcess } from '../simulated-process.js';
import { EPOCH_MS, Timeline } from '../timeline.js';
import { Account, findDifference } from './account.js';
import { findPromisedRanges } from './promised-starts.js';
import { EPISODES, type Episode, type OpenRunScenario } from './scenarios.js';
import { SimulatedStore } from './simulated-store.js';

const WITHIN_PERIODS = 8;
const TENANTS = ['a', 'b', 'c', 'd'];
/** After this time without a fault, each attempt has been made, and each instance has read all jobs. */
const CALM_MS = 150_000;

/** In these episodes, a run can complete its work without recording that. */
const UNRECORDED_ENDS: readonly Episode[] = ['outage', 'partial answers', 'restart in an outage'];

/** `usage` has `times: 'all'`. */
type Key = 'usage' | 'sync' | 'report';
interface Instance {
  readonly process: SimulatedProcess;
  readonly locks: LockManager;
  /** Whether its scheduler starts the jobs. */
  switch: Switch;
  /** The ticks that its scheduler waits for in a shutdown. */
  readonly awaitedTicks: Set<Promise<unknown>>;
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
  /** By the scheduled time and the tenant. */
  readonly #billed = new Set<string>();
  #promised: ReturnType<typeof findPromisedRanges> = [];
  readonly #store: SimulatedStore;
  #episode: Episode | undefined;
  #isOn = true;
  /** Each rename gives the class of a method, or the cron job of a loop, the next number. */
  #renames = 0;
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
    this.#store = new SimulatedStore(this.#server, prng, scenario.rewrite);
    const open = (): Account => new Account(this.#timeAfter(EPOCH_MS), scenario.periodMs);
    this.#accounts = { usage: open(), sync: open(), report: open() };
  }

  async run(): Promise<void> {
    this.#startAll();
    await this.#calmDown();
    for (let count = 0; count < this.scenario.episodes && this.violations.length === 0; count++) {
      const since = this.#timeAfter(this.#now);
      const episode = (this.#episode = this.prng.pick<Episode>(this.scenario.faults ?? EPISODES));
      this.#log(`an episode with: ${episode}`);
      this.#promised = [];
      await this.#play(episode);
      this.#defect = undefined;
      await this.#calmDown();
      this.#episode = undefined;
      if (episode === 'downtime') await this.#auditDowntime(since);
      if (episode === 'rename' && this.scenario.isLoop) await this.#auditFormerLoop();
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
      case 'resolved backlog':
        return this.#resolveBacklog();
      case 'outage':
        await this.#passPeriods(0, 1);
        this.#store.state = 'down';
        await this.#passPeriods(1, 12);
        this.#store.state = 'up';
        return;
      case 'data loss':
        return this.#store.loseData();
      case 'partial answers':
        return this.#restartDuring(prng.pick(['partial', 'partial without locks'] as const));
      case 'restart in an outage':
        return this.#restartDuring('down');
      case 'rename':
        await this.#leaveWork();
        return this.#stayAway(async () => {
          this.#renames++;
          await this.#passPeriods(0, prng.pick([0.2, 3]));
        });
      case 'off':
        return this.#turnOff();
      case 'deploy in a run':
        await this.#advance(this.#timeAfter(this.#now) - this.#now + prng.between(0, 5000));
        return this.#stayAway(() => this.#advance(prng.between(0, 10_000)));
    }
  }

  /** Ends at any moment of a run or of a backlog, or with nothing to do. */
  async #leaveWork(): Promise<void> {
    const { prng } = this;
    const work = prng.pick(['none', 'run', 'backlog']);
    if (work === 'run') await this.#advance(this.#timeAfter(this.#now) - this.#now + prng.between(0, 2500));
    if (work !== 'backlog') return;
    await this.#stayAway(() => this.#passPeriods(2, 7));
    await this.#advance(prng.between(500, 4000));
  }

  /** The new instances have never seen the record, and the old ones may or may not have noticed the fault. */
  async #restartDuring(state: SimulatedStore['state']): Promise<void> {
    const { prng } = this;
    await this.#leaveWork();
    this.#store.state = state;
    this.#log(`the store is ${state}`);
    if (prng.chance(0.5)) await this.#passPeriods(0, 3);
    if (prng.chance(0.8)) await this.#stayAway(() => this.#passPeriods(0, 6));
    await this.#passPeriods(0, prng.pick([0.5, 3, 16]));
    this.#store.state = 'up';
    this.#log('the store is up');
  }

  /** The check must not pass while the job is off and has left runs. */
  async #turnOff(): Promise<void> {
    await this.#leaveWork();
    const off = { since: Infinity, until: Infinity };
    this.#accounts.usage.pauses.push(off);
    off.since = await this.#switch(false);
    await this.#calmDown();
    await this.#audit();
    await this.#passPeriods(0, 10);
    off.until = await this.#switch(true);
  }

  /** Switches by a deployment or in the scheduler, and returns when. Instances can't agree on a time close to that. */
  async #switch(isOn: boolean): Promise<number> {
    const leaveScheduledTime = async (): Promise<void> => {
      const next = this.#timeAfter(this.#now - 5000);
      if (next < this.#now + 5000) await this.#advance(next + 5000 - this.#now);
    };
    if (this.prng.chance(0.5)) {
      await this.#stayAway(async () => {
        await this.#passPeriods(0, 4);
        await leaveScheduledTime();
        this.#isOn = isOn;
      });
    } else {
      await leaveScheduledTime();
      this.#isOn = isOn;
      for (const instance of this.#instances) {
        instance.switch = { isOn, since: instance.process.clock.wall() };
        instance.locks.scheduledJobs.schedulerChanged();
      }
    }
    this.#log(`the job is ${isOn ? 'on' : 'off'}`);
    return this.#now;
  }

  /** A pause begins while missed times wait, and can end just before a scheduled time. */
  async #pauseWithBacklog(): Promise<void> {
    for (let count = this.prng.below(3); count >= 0; count--) {
      await this.#stayAway(() => this.#passPeriods(0, 5));
      await this.#advance(this.prng.between(0, 6000));
      const pause = { since: Math.round(this.#now), until: Infinity };
      await this.#operator.pauseJob(this.#nameOf('usage'));
      this.#accounts.usage.pauses.push(pause);
      this.#log('the operator pauses the job');
      await this.#passPeriods(0, 4);
      if (this.prng.chance(0.5)) await this.#advance(this.#timeAfter(this.#now + 500) - 500 - this.#now);
      await this.#operator.resumeJob(this.#nameOf('usage'));
      pause.until = Math.round(this.#now);
      this.#log('the operator resumes the job');
      await this.#advance(this.prng.between(0, 6000));
    }
  }

  /** In a pause, the operator resolves single runs and ranges of a backlog, in any order. */
  async #resolveBacklog(): Promise<void> {
    const { prng } = this;
    const account = this.#accounts.usage;
    const pause = { since: Infinity, until: Infinity };
    account.pauses.push(pause);
    await this.#stayAway(async () => {
      await this.#passPeriods(2, 12);
      pause.since = Math.round(this.#now);
      await this.#operator.pauseJob(this.#nameOf('usage'));
    });
    await this.#advance(10_000);
    const open = account.openAt(this.#now);
    for (let count = 1 + prng.below(5); count > 0; count--) {
      const first = prng.pick(open);
      const last = prng.chance(0.5) ? first : prng.pick(open.filter((time) => time >= first));
      await this.#operator.scheduledJobs.resolve(this.#nameOf('usage'), { first, last });
      this.#log(`the operator resolves ${formatTime(new Date(first))} to ${formatTime(new Date(last))}`);
      for (const time of account.timesBetween(first, last)) account.resolved.add(time);
      await this.#advance(prng.pick([0, 0, 5000, 70_000]));
    }
    // A retry of the latest run must not change its turn.
    if (!account.resolved.has(open.at(-1)!) && prng.chance(0.5))
      await this.#operator.retryJob(this.#nameOf('usage'), new Date(open.at(-1)!));
    await this.#operator.resumeJob(this.#nameOf('usage'));
    pause.until = Math.round(this.#now);
    this.#log('the operator resumes the job');
  }

  async #stayAway(wait: () => Promise<void>): Promise<void> {
    for (const instance of this.#instances) void this.#stop(instance);
    this.#instances.clear();
    await wait();
    this.#startAll();
  }

  async #stop({ locks, process, awaitedTicks }: Instance): Promise<void> {
    if (awaitedTicks.size > 0) await Promise.all([locks.context.shutdown.begin(3000), ...awaitedTicks]);
    await locks.shutdown(3000);
    process.alive = false;
  }

  /** Like the command line, it remembers nothing. */
  get #operator(): LockManager {
    return new LockManager(this.#store.direct, {}, this.#server);
  }

  async #statusOf(key: Key): Promise<JobStatus> {
    const jobs = await this.#operator.jobs();
    const status = jobs.find(({ name }) => name === this.#nameOf(key));
    if (!status) this.violations.push(`job is not listed under its name: ${jobs.map(({ name }) => name).join()}`);
    return status ?? jobs[0]!;
  }

  #nameOf(key: Key): string {
    return `Jobs${this.scenario.isLoop ? '' : this.#renames || ''}.${key}`;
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
    const isHealthy = (await reports).map(({ incompleteJobs }) => !incompleteJobs?.includes(this.#nameOf('usage')));
    this.violations.push(...this.#accounts.usage.compareOpenRuns(await this.#statusOf('usage'), isHealthy, this.#now));
  }

  /** No instance completes the runs of a loop under its former name, so they must fail the check until it is removed. */
  async #auditFormerLoop(): Promise<void> {
    const { usage } = this.#accounts;
    const open = usage.openAt(this.#now);
    const former = (await this.#operator.recentJobs()).find(({ name }) => name.endsWith(`(usage${this.#renames - 1})`));
    if (open.length > 0 && !former?.needsAction)
      this.violations.push('check passes with an open run of a renamed loop');
    if (!former) return;
    if (open.length === 0 && usage.doubtful.size === 0)
      this.violations.push('renamed loop is listed without an open run');
    await this.#operator.forgetJob(former.name);
    for (const time of open) usage.resolved.add(time);
    await this.#calmDown();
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
    await this.#operator.retryJob(this.#nameOf('report'), { at });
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
    const locks = new LockManager(this.#store.connect(process), { defaults: { ttl: 10 }, log: { warn } }, process);
    const instance = {
      process,
      locks,
      switch: { isOn: this.#isOn, since: process.clock.wall() },
      awaitedTicks: new Set<Promise<unknown>>(),
    };
    if (this.scenario.hasCalls)
      locks.context.shutdown.attach(hostWith({ findAwaitedWork: () => currentTick.getStore()?.tick.awaited }));
    this.#instances.add(instance);
    this.#log(`${process.name} starts`);
    const scheduled = this.#keys.map((key) => this.#schedule(instance, key));
    const jobs = scheduled
      .filter(({ job }) => job.kind === 'cron')
      .map(({ job, trigger }) => ({ describe: () => job, trigger, hasOwnZone: true }));
    const findCaller = (name: string): JobTrigger | undefined =>
      scheduled.find(({ job }) => job.variant === name)?.trigger;
    const host = { jobs, findCaller, isReady: () => true };
    locks.scheduledJobs.start(host, { warn, error: warn, debug: () => undefined });
  }

  #describe({ scheduledJobs }: LockManager, key: Key): Job {
    const within = `${WITHIN_PERIODS * this.scenario.periodMs}ms` as const;
    const catchUp = {
      usage: toCatchUp({ within, attempts: 2, retryErrors: true, times: 'all' }),
      sync: toCatchUp(within),
      report: { catchUpMs: undefined },
    }[key];
    const description = { method: this.#nameOf(key), keys: [key], givenName: undefined, schedule: undefined };
    const job = { ...scheduledJobs.identify(description), ...catchUp };
    if (key !== 'usage' || !this.scenario.isLoop) return { ...job, key, kind: 'cron' };
    scheduledJobs.addCalledMethod({ ...job, kind: 'called' });
    return { ...job, key, kind: 'called', variant: `${key}${this.#renames}` };
  }

  #schedule(instance: Instance, key: Key): { job: Job; trigger: JobTrigger } {
    const { process, locks } = instance;
    const schedule = { text: 'regular', zone: 'UTC', timeAfter: this.#timeAfter };
    const job = this.#describe(locks, key);
    const { hasCalls } = this.scenario;
    const start = (tick: Tick): Promise<unknown> =>
      runWithTick({ ...tick, caller: job.variant }, () => {
        const work = (lock: Lock): Promise<void> =>
          hasCalls ? this.#billTenants(instance, tick.time!) : this.#work(instance, key, tick, lock);
        const ended = runScheduledCode(() => locks.scheduledJobs.run(job, tick, [key], locks.context.defaults, work));
        locks.scheduledJobs.ticked(findSchedulerScope()!);
        return ended;
      });
    const fire = (tick: Tick): Promise<unknown> => {
      if (!hasCalls) return start(tick);
      let isOpen = true;
      const ended = start({ ...tick, awaited: new AwaitedWork('job', () => isOpen) }).finally(() => {
        isOpen = false;
        instance.awaitedTicks.delete(ended);
      });
      instance.awaitedTicks.add(ended);
      return ended;
    };
    const plan = (time: number): unknown =>
      process.timers.start(() => {
        plan(this.#timeAfter(time));
        if (instance.switch.isOn) void fire({ time, nextTime: this.#timeAfter(time), schedule });
      }, time - process.clock.wall());
    plan(this.#timeAfter(process.clock.wall()));
    return { job, trigger: { fire, schedule: () => schedule, switch: () => instance.switch } };
  }

  async #work(instance: Instance, key: Key, tick: Tick, { signal }: Lock): Promise<void> {
    const [account, time] = [this.#accounts[key], tick.time!];
    const defect = key === 'usage' && this.#defect && this.prng.chance(this.#defect.chance) && this.#defect.kind;
    this.grants++;
    this.#log(`${instance.process.name} starts ${key} for ${formatTime(new Date(time))}: ${defect || 'works'}`);
    if (key === 'usage' && tick.repeat?.reason !== 'requested') this.#checkOrder(time);
    if (this.#episode === 'off' && account.isPaused(time))
      this.violations.push('run started for a time while the job was off');
    if (account.resolved.has(time)) this.violations.push(`resolved run started: ${formatTime(new Date(time))}`);
    account.started.add(time);
    const durationMs = defect === 'slow' ? this.prng.between(1, 11) * this.scenario.periodMs : 1000;
    await new Promise<void>((resolve) => instance.process.timers.start(resolve, durationMs));
    signal.throwIfAborted();
    if (defect === 'error') throw new RangeError();
    if (defect === 'crash') await new Promise(() => this.#crash(instance));
    account.completed.add(time);
    // The other instance waits for the call of a loop only until the next time, and can then give its run up.
    if (defect === 'slow' && this.scenario.isLoop) account.doubtful.add(time);
    if (this.#episode && UNRECORDED_ENDS.includes(this.#episode)) account.doubtful.add(time);
  }

  /** Never looks at the lock of the run, so only the calls notice a shutdown. */
  async #billTenants({ locks, process }: Instance, time: number): Promise<void> {
    this.grants++;
    this.#log(`${process.name} starts usage for ${formatTime(new Date(time))}`);
    for (const tenant of TENANTS) {
      const bill = async (lock: Lock): Promise<void> => {
        await new Promise<void>((resolve) => process.timers.start(resolve, this.prng.between(500, 3000)));
        lock.assertHeld();
        this.#billed.add(`${time} ${tenant}`);
      };
      await locks
        .withLock(`tenant:${tenant}`, { once: String(time), wait: '15s' }, bill)
        .catch((error: Error) => this.#log(`${process.name} has not billed ${tenant}: ${error.name}`));
    }
    if (TENANTS.every((tenant) => this.#billed.has(`${time} ${tenant}`))) this.#accounts.usage.completed.add(time);
  }

  #checkOrder(time: number): void {
    if (time < this.#latestStart) this.violations.push(`run started after a later one: ${formatTime(new Date(time))}`);
    this.#latestStart = Math.max(this.#latestStart, time);
  }

  #crash(instance: Instance): void {
    instance.process.alive = false;
    if (this.#instances.delete(instance)) this.#timeline.schedule(3000, () => this.#start());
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
