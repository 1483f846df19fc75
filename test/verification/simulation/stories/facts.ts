import { includesTime, isDuring, type Life, type Observations, type Run, type Times } from './observations.js';
import { hasTime, MINUTE, START, timesOf } from './story.js';

/** An instance reads all jobs once a minute, and a crash shows after 30 s. */
export const PATIENCE_MS = 2 * MINUTE;

/** What the job has owed and done, by the manual. It takes nothing from the log or the store. */
export class Facts {
  /** The times of all schedules that were ever deployed. */
  readonly times: readonly number[];
  readonly owed: readonly number[];

  private readonly seen: Observations;

  constructor(all: Observations) {
    const seen = (this.seen = { ...all, lives: all.lives.filter((life) => isKnown(life, all)) });
    const times = seen.lives.flatMap(({ schedule }) => timesOf(schedule, START, seen.end - PATIENCE_MS));
    this.times = [...new Set(times)].sort((one, other) => one - other);
    this.owed = this.times.filter((time) => this.#isOwed(time));
  }

  /** Returns the instances that are running, or else those that have stopped last. */
  deployedAt(time: number): Life[] {
    const started = this.seen.lives.filter(({ from }) => from <= time);
    const lastEnd = Math.max(...started.map(({ until }) => Math.min(until, time + 1)));
    return started.filter(({ until }) => until >= lastEnd);
  }

  startedBetween(after: number, until: number): Life[] {
    return this.seen.lives.filter(({ from }) => after < from && from <= until);
  }

  hasInstances(time: number): boolean {
    return this.seen.lives.some((life) => isDuring(life, time));
  }

  runsFor(time: number): Run[] {
    return this.seen.runs.filter((run) => run.time === time);
  }

  isDone(time: number, at: number): boolean {
    return this.runsFor(time).some(({ result, until }) => result === 'done' && until <= at);
  }

  isStored(time: number, at: number): boolean {
    return this.runsFor(time).some(({ storedAt = Infinity }) => storedAt <= at);
  }

  /** Whether a fault has reached the instance, or any instance, in this period. */
  hasFault(from: number, until: number, life?: Life): boolean {
    return this.seen.outages.some(
      (each) => each.from <= until && from <= each.until && (!life || (each.life ?? life) === life),
    );
  }

  /** Returns 0 if the operator has not asked for this time. */
  lastRequest(time: number, at: number): number {
    return this.seen.requests.findLast((each) => each.time === time && each.at <= at)?.at ?? 0;
  }

  /** Returns 0 if the operator has not asked for a range with this time. */
  lastRange(time: number, at: number): number {
    return this.seen.ranges.findLast((range) => includesTime(range, time) && range.at <= at)?.at ?? 0;
  }

  isResolved(time: number, at: number): boolean {
    const requestedAt = this.lastRequest(time, at);
    return this.seen.resolved.some((each) => includesTime(each, time) && requestedAt <= each.at && each.at <= at);
  }

  isPaused(time: number): boolean {
    return this.seen.pauses.some((pause) => isDuring(pause, time));
  }

  isOff(time: number): boolean {
    const deployed = this.deployedAt(time);
    return deployed.length > 0 && deployed.every(({ isDisabled }) => isDisabled);
  }

  /** Returns the owed times that are neither done nor resolved, and that the instances have had the time to notice. */
  openAt(at: number): number[] {
    const hasRecentRun = (time: number): boolean =>
      this.runsFor(time).some(({ from, until }) => from <= at && at < until + PATIENCE_MS);
    return this.owed.filter(
      (time) => time < at - PATIENCE_MS && !this.isDone(time, at) && !this.isResolved(time, at) && !hasRecentRun(time),
    );
  }

  /** Whether the job has had `times: 'all'` from this time until `at`. */
  needsEachRun(time: number, at: number): boolean {
    return [...this.deployedAt(time), ...this.startedBetween(time, at)].every(({ mode }) => mode === 'all');
  }

  /** A rollback before the first run of a new schedule makes the earlier schedule owe the times of a downtime instead. */
  isRolledBack(time: number): boolean {
    // A retry for a time of the earlier schedule is no run of the new one.
    const lastRun = this.seen.runs.findLast((run) => run.from < time && hasTime(run.life.schedule, run.time));
    const [next] = this.startedBetween(time, Infinity);
    if (!lastRun || next?.schedule !== lastRun.life.schedule || hasTime(next.schedule, time)) return false;
    return timesOf(next.schedule, lastRun.time, next.from).length > 0;
  }

  /** Whether a later instance has taken over, while this one can't reach the store for the rest of its life. */
  #isReplacedUnheard(life: Life, time: number): boolean {
    const isCutOff = this.seen.outages.some(
      (each) => (each.life ?? life) === life && each.from <= time && life.until <= each.until,
    );
    return isCutOff && this.startedBetween(life.from, time).length > 0;
  }

  /** If the last instances before a downtime had different schedules, only their common times are certain. */
  #isOwed(time: number): boolean {
    if (this.deployedAt(time).length === 0) return false;
    // The package knows a loop from its first call on.
    if (this.seen.isLoop && !this.seen.runs.some((run) => run.time <= time)) return false;
    // One disabled instance turns the job off for all.
    if (this.deployedAt(time).some(({ isDisabled }) => isDisabled)) return false;
    const isDue = this.deployedAt(time)
      .filter((life) => !this.#isReplacedUnheard(life, time))
      .map(({ schedule }) => hasTime(schedule, time));
    return !this.isPaused(time) && (this.hasInstances(time) ? isDue.includes(true) : !isDue.includes(false));
  }
}

/**
 * Nobody can know of a schedule or a `catchUp` whose instances have never reached the store, or only with a request that
 * has arrived after their end, when a successor had registered.
 */
function isKnown(life: Life, { lives, outages }: Observations): boolean {
  const isOvertaken = (id: number, at: number): boolean =>
    lives.some((each) => each.id > id && (each.registeredAt ?? Infinity) < at);
  const hasRegistered = ({ id, registeredAt, until }: Life): boolean =>
    registeredAt !== undefined && (registeredAt < until || !isOvertaken(id, registeredAt));
  if (outages.length === 0 || hasRegistered(life)) return true;
  const previous = lives.findLast((each) => each.id < life.id && hasRegistered(each));
  return previous?.schedule === life.schedule && previous.mode === life.mode;
}

/** A range names only the times of a schedule that has its first time. One that begins between two times names all. */
export function namesTime(range: Times, time: number, lives: readonly Life[]): boolean {
  if (!includesTime(range, time)) return false;
  const owners = lives.filter(({ schedule }) => hasTime(schedule, range.first));
  return owners.length === 0 || owners.some(({ schedule }) => hasTime(schedule, time));
}
