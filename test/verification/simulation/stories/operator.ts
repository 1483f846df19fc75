import type { IncompleteRun, JobStatus, LockManager, LockStore } from '../../../../lib/index.js';
import type { Build } from './build.js';
import type { GlobalClock } from './global-clock.js';
import { includesTime, isDuring, type Observations, type Times, type Warning } from './observations.js';
import { readWarning } from './reports.js';
import { hasTime, MINUTE, START, timesOf } from './story.js';

const ADVISED_TIME = /--retry --at (\d[\w:.-]+)/;
/** The operator repeats an advised command for so many times of a range. */
const TIMES_OF_A_RANGE = 4;

/** Acts through the public API. Like the command line, each action remembers nothing of the one before. */
export class Operator {
  #readWarnings = 0;

  constructor(
    private readonly build: Build,
    private readonly store: LockStore,
    private readonly clock: GlobalClock,
    private readonly seen: Observations,
  ) {}

  get isCutOff(): boolean {
    return this.seen.outages.some((outage) => outage.reach === 'store' && isDuring(outage, this.clock.now));
  }

  async check(): Promise<void> {
    if (this.isCutOff) return;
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
    const advised = unread.flatMap(({ text }) => ADVISED_TIME.exec(text)?.[1] ?? []);
    for (const time of new Set(advised)) await this.retryAt(Date.parse(time));
  }

  /** Returns the times that a warning advises to retry. */
  readAdvice(warning: Warning): number[] {
    const time = ADVISED_TIME.exec(warning.text)?.[1];
    if (time === undefined) return [];
    const first = Date.parse(time);
    const ranges = readWarning(warning).filter((range) => range.first === first);
    return [first, ...ranges.flatMap((range) => this.#timesOf(range))];
  }

  /** Like `jobs <name>`. Returns the times that its output advises to retry. */
  async readStatus(): Promise<number[]> {
    if (this.isCutOff) return [];
    const [job] = await this.#connect().jobs();
    if (!job) return [];
    const ranges = (job.notDone ?? []).map(({ first, last, result }) => ({
      first: Number(first),
      last: Number(last),
      result,
    }));
    this.seen.lists.push({ at: this.clock.now, ranges });
    const open = [job.incomplete ?? [], job.givenUp ?? []].flat().filter(({ retry, harmless }) => !retry && !harmless);
    return [...open.map(toTimes), ...ranges.filter(({ result }) => result !== 'unknown')].flatMap((range) =>
      this.#timesOf(range),
    );
  }

  /** Runs an advised command without looking at the data. An earlier release ignores `ifIncomplete`. */
  obey(time: number, ifIncomplete: boolean): Promise<void> {
    return this.#act(async (locks, { name }) => {
      if (await locks.retryJob(name, { at: new Date(time), ifIncomplete }))
        this.seen.requests.push({ at: this.clock.now, time, isAdvised: true });
      else this.seen.needless.push({ at: this.clock.now, time });
    });
  }

  /** Asks for times without a completed run, to see whether any is called completed. The story must have ended. */
  async askForUndoneTimes(): Promise<void> {
    const { lives, runs, needless } = this.seen;
    const done = runs.filter(({ result }) => result === 'done').map(({ time }) => time);
    const times = [...new Set(lives.flatMap(({ schedule }) => timesOf(schedule, START, this.clock.now - MINUTE)))];
    times.sort((one, other) => one - other);
    // A span that says too much reaches from a completed time over its neighbor.
    const hasDoneNeighbor = (index: number): boolean =>
      done.some((time) => time === times[index - 1] || time === times[index + 1]);
    for (const time of times.filter((each, index) => !done.includes(each) && hasDoneNeighbor(index))) {
      await this.#act(async (locks, { name }) => {
        if (!(await locks.retryJob(name, { at: new Date(time), ifIncomplete: true })))
          needless.push({ at: this.clock.now, time });
      });
    }
  }

  #timesOf({ first, last }: Times): number[] {
    const life = this.seen.lives.findLast(({ schedule }) => hasTime(schedule, first) && hasTime(schedule, last));
    return life ? timesOf(life.schedule, first - 1, last).slice(0, TIMES_OF_A_RANGE) : [];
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
    if (await retry()) requests.push({ at: this.clock.now, time, isAdvised: false });
  }

  async #act(action: (locks: LockManager, job: JobStatus) => Promise<void>): Promise<void> {
    if (this.isCutOff) return;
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
