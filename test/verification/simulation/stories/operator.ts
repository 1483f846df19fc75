import type { IncompleteRun, JobStatus, LockManager, LockStore } from '../../../../lib/index.js';
import type { Build } from './build.js';
import type { GlobalClock } from './global-clock.js';
import { includesTime, type Observations, type Times } from './observations.js';
import { MINUTE, timesOf } from './story.js';

/** Acts through the public API. Like the command line, each action remembers nothing of the one before. */
export class Operator {
  #readWarnings = 0;

  constructor(
    private readonly build: Build,
    private readonly store: LockStore,
    private readonly clock: GlobalClock,
    private readonly seen: Observations,
  ) {}

  async check(): Promise<void> {
    const locks = this.#connect();
    const { overdueJobs = [], incompleteJobs, hangingJobs } = await locks.health();
    const [isOverdue, isHanging] = [overdueJobs.length > 0, hangingJobs !== undefined];
    const fails = isOverdue || isHanging || incompleteJobs !== undefined;
    const [job] = fails ? await locks.jobs() : [];
    const named = [job?.incomplete ?? [], job?.givenUp ?? []]
      .flat()
      .map((run) => ({ ...toTimes(run), isPromised: run.retry !== undefined, isRequested: run.requested === true }));
    const hasInstances = this.seen.lives.some(({ until }) => until === Infinity);
    this.seen.checks.push({ at: this.clock.now, fails, isOverdue, isHanging, hasInstances, named });
  }

  pause(): Promise<void> {
    return this.#act(async (locks, { name, paused }) => {
      if (!paused && (await locks.pauseJob(name))) this.seen.pauses.push({ from: this.clock.now, until: Infinity });
    });
  }

  resume(): Promise<void> {
    return this.#act(async (locks, { name, paused }) => {
      if (paused && (await locks.resumeJob(name))) this.seen.pauses.at(-1)!.until = this.clock.now;
    });
  }

  resolve(): Promise<void> {
    return this.#act(async (locks, { name, incomplete }) => {
      if (!incomplete || !(await locks.resolveJob(name))) return;
      this.seen.resolved.push({ at: this.clock.now, ...toTimes(incomplete) });
    });
  }

  retry(): Promise<void> {
    return this.#act(async (locks, { name, incomplete }) => {
      if (incomplete) await this.#request(Number(incomplete.scheduledAt), () => locks.retryJob(name));
    });
  }

  retryAt(time: number): Promise<void> {
    return this.#act((locks, { name }) => this.#request(time, () => locks.retryJob(name, { at: new Date(time) })));
  }

  async followAdvice(): Promise<void> {
    const unread = this.seen.warnings.slice(this.#readWarnings);
    this.#readWarnings += unread.length;
    const advised = unread.flatMap(({ text }) => /--retry --at (\d[\w:.-]+)/.exec(text)?.[1] ?? []);
    for (const time of new Set(advised)) await this.retryAt(Date.parse(time));
  }

  /** Returns those of the last four scheduled times that have no completed run. */
  findGaps(): number[] {
    const { lives, runs } = this.seen;
    const due = lives.flatMap(({ schedule, from }, index) =>
      timesOf(schedule, from, Math.min(lives[index + 1]?.from ?? Infinity, this.clock.now - MINUTE)),
    );
    return due.slice(-4).filter((time) => !runs.some((run) => run.time === time && run.result === 'done'));
  }

  /** First checks what was done, as the messages ask. */
  async #request(time: number, retry: () => Promise<boolean>): Promise<void> {
    const { runs, resolved, requests } = this.seen;
    if (runs.some((run) => run.time === time && (run.result === 'running' || run.result === 'done'))) return;
    if (resolved.some((times) => includesTime(times, time))) return;
    if (await retry()) requests.push({ at: this.clock.now, time });
  }

  async #act(action: (locks: LockManager, job: JobStatus) => Promise<void>): Promise<void> {
    const locks = this.#connect();
    const [job] = await locks.jobs();
    try {
      if (job) await action(locks, job);
    } catch (error) {
      // The operator accepts a refusal.
      if (!(error instanceof this.build.LockOptionsError)) throw error;
    }
  }

  #connect(): LockManager {
    this.clock.owner = {};
    return new this.build.LockManager(this.store);
  }
}

function toTimes({ scheduledAt, range }: IncompleteRun): Times {
  return { first: Number(scheduledAt), last: Number(range?.last ?? scheduledAt) };
}
