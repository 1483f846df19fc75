import { pausedSpansOf, scheduleIdOf, type JobRecord, type RecordedSchedule } from './job-record.js';
import { overlaps, subtract } from './span.js';
import type { Outcomes, OutcomeSpan } from './outcomes.js';
import type { TimeEntry } from './time-entry.js';

/*
 * A store can answer with only a part of its data, as Redis does while its fallback is away. An instance then takes a job
 * for new, and registers it a second time. When both copies meet, the later one must not hide what the earlier one owes:
 * - If the later one has started nothing, the earlier registration continues, and its missed times are caught up.
 * - Otherwise, they would start after a later time. So with `times: 'all'`, they are given up, which reports them.
 */

/** The times that the later registration of a schedule has passed over. */
export interface Gap {
  readonly earlier: RecordedSchedule;
  /** The later registration covers the times from this one on. */
  readonly until: number;
}

/** Returns the schedule that continues two registrations, of which `later` has not known `earlier`. */
export function joinRegistrations(
  earlier: RecordedSchedule,
  later: RecordedSchedule,
): { schedule: RecordedSchedule; gap: Gap } {
  const { since, nextAt, overdueAt, returnedAt, knownSince = since } = earlier;
  const until = later.knownSince!;
  // A pause or a switch moves `since` on, and the times before it must not start.
  const isUnused = later.since === until && (later.lastRun ?? 0) < until;
  if (!isUnused || earlier.isOff) return { schedule: { ...later, knownSince }, gap: { earlier, until } };
  // No time is passed over. But the later registration can have settled times whose entries it has not seen.
  const gap = { earlier: { ...earlier, nextAt: until }, until };
  return { schedule: { ...later, since, nextAt, overdueAt, returnedAt, knownSince }, gap };
}

/**
 * Returns the times that another schedule has had until a later registration. Nobody has looked for their marks, so their
 * result is unknown. A time with an outcome shows that they are listed already, or that the change was a usual one.
 */
export function findTimesOfUnseenSchedule(record: JobRecord, outcomes: readonly Outcomes[]): OutcomeSpan[] {
  return record.schedules.flatMap((later) => {
    const { knownSince = 0 } = later;
    const earlier = record.schedules.find((each) => each !== later);
    if (earlier?.nextAt === undefined || earlier.seenAt === 0 || earlier.seenAt >= knownSince) return [];
    const schedule = scheduleIdOf(earlier);
    const span: OutcomeSpan = { first: earlier.nextAt, last: knownSince - 1, outcome: 'unknown', schedule };
    const isKnown = ({ keptFrom, spans }: Outcomes): boolean =>
      keptFrom > span.first || spans.some((other) => overlaps(other, span));
    return span.first > span.last || outcomes.some(isKnown) ? [] : subtract(span, pausedSpansOf(record));
  });
}

/**
 * An instance that has not seen a registration, as after a start in an outage, begins a backlog of its own for its ticks.
 * Such an entry must join the registered backlog, or it would hide the times before it.
 */
export function inRegisteredBacklog(entry: TimeEntry, schedules: readonly RecordedSchedule[]): TimeEntry {
  const { executions, backlog } = entry;
  if (executions > 0 || backlog === undefined) return entry;
  const registered = schedules.find(
    (each) => each.since < backlog && each.nextAt !== undefined && scheduleIdOf(each) === entry.schedule,
  );
  return registered ? { ...entry, backlog: registered.since } : entry;
}

/** Returns the outcome of the times of the gap. A stored completion still replaces it. */
export function toGapOutcomes(record: JobRecord, { earlier, until }: Gap): OutcomeSpan[] {
  const { nextAt: first = Infinity } = earlier;
  const span: OutcomeSpan = { first, last: until - 1, outcome: 'missed', schedule: scheduleIdOf(earlier) };
  return first < until ? subtract(span, pausedSpansOf(record)) : [];
}
