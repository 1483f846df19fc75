import type { IncompleteRun, JobStatus, LockManager, LockStore } from '../../../../lib/index.js';
import type { Build } from './build.js';
import type { GlobalClock } from './global-clock.js';
import { includesTime, isDuring, type List, type Observations, type Times, type Warning } from './observations.js';
import { readWarning } from './reports.js';
import { hasTime, MINUTE, START, timesOf } from './story.js';

const ADVISED_TIMES = /--retry --at (\d[\w:.-]+)(?:\/(\d[\w:.-]+))?/;
/** If the advice for a range has only its first time, the operator repeats the command for so many times. */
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
    const advised = unread.flatMap((warning) => findAdvisedTimes(warning) ?? []);
    for (const times of new Map(advised.map((each) => [JSON.stringify(each), each])).values())
      await (times.first < times.last ? this.#retryRange(times) : this.retryAt(times.first));
  }

  /** Returns the time or the range of each command that a warning advises. */
  readAdvice(warning: Warning): Times[] {
    const advised = findAdvisedTimes(warning);
    if (!advised) return [];
    if (advised.first < advised.last) return [advised];
    const ranges = readWarning(warning).filter(({ first }) => first === advised.first);
    return [advised, ...ranges.flatMap((range) => this.#oneByOne(range))];
  }

  /** Like `jobs <name>`. Returns the time or the range of each command that its output advises. */
  async readStatus(): Promise<Times[]> {
    if (this.isCutOff) return [];
    const [job] = await this.#connect().jobs();
    if (!job) return [];
    const ranges = toRanges(job);
    const missed = job.missed.map(({ scheduledAt, until = Infinity }) => ({
      first: Number(scheduledAt),
      last: Number(until) - 1,
    }));
    this.seen.lists.push({ at: this.clock.now, ranges, missed });
    const open = [job.incomplete ?? [], job.givenUp ?? []].flat().filter(({ retry, harmless }) => !retry && !harmless);
    const known = [...open.map(toTimes), ...ranges.filter(({ result }) => result !== 'unknown')];
    const current = known.filter((range) => this.#isOfLastDeployment(range));
    const others = known.filter((range) => !current.includes(range)).flatMap((range) => this.#oneByOne(range));
    if (current.length === 0) return others;
    // One command covers all ranges of the current schedule, and so the completed times between them.
    const ends = current.flatMap(({ first, last }) => [first, last]);
    return [{ first: Math.min(...ends), last: Math.max(...ends) }, ...others];
  }

  /** Runs an advised command without looking at the data. */
  async obey(times: Times, ifIncomplete: boolean): Promise<void> {
    if (times.first < times.last && ifIncomplete) return this.#retryRange(times);
    const time = times.first;
    await this.#act(async (locks, { name }) => {
      if (await locks.retryJob(name, { at: new Date(time), ifIncomplete }))
        this.seen.requests.push({ at: this.clock.now, time, isAdvised: true });
      else this.seen.needless.push({ at: this.clock.now, time });
    });
  }

  #retryRange({ first, last }: Times): Promise<void> {
    return this.#act(async (locks, job) => {
      const { schedule } = this.seen.lives.at(-1)!;
      const known = toRanges(job).filter((range) => range.result !== 'unknown' && this.#isOfLastDeployment(range));
      const listed = timesOf(schedule, first - 1, last).filter((time) =>
        known.some((range) => includesTime(range, time)),
      );
      if (await locks.retryJob(job.name, { at: new Date(first), until: new Date(last), ifIncomplete: true }))
        this.seen.ranges.push({ at: this.clock.now, first, last, listed });
    });
  }

  /** Whether no instance with another schedule has run since the range began. */
  #isOfLastDeployment({ first }: Times): boolean {
    const { lives } = this.seen;
    const { schedule } = lives.at(-1)!;
    const previous = lives.findLast(({ from }) => from < first);
    return (
      hasTime(schedule, first) &&
      lives.every((life) => life.schedule === schedule || (life !== previous && life.until < first))
    );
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

  #oneByOne({ first, last }: Times): Times[] {
    const life = this.seen.lives.findLast(({ schedule }) => hasTime(schedule, first) && hasTime(schedule, last));
    const times = life ? timesOf(life.schedule, first - 1, last) : [];
    return times.slice(0, TIMES_OF_A_RANGE).map((time) => ({ first: time, last: time }));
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

function toRanges({ notDone = [] }: JobStatus): List['ranges'] {
  return notDone.map(({ first, last, result }) => ({ first: Number(first), last: Number(last), result }));
}

function findAdvisedTimes({ text }: Warning): Times | undefined {
  const [, first, last] = ADVISED_TIMES.exec(text) ?? [];
  return first === undefined ? undefined : { first: Date.parse(first), last: Date.parse(last ?? first) };
}
