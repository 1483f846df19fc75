import { isDate } from 'node:util/types';
import { LockOptionsError } from '../../common/errors.js';
import type { JobInspector } from './job-inspector.js';
import type { JobLabel } from '../job-identity.js';
import type { JobContext } from '../job.js';
import type { OwnJobs } from '../own-jobs.js';
import {
  canRetry,
  decidingEntry,
  findRetry,
  lastExecutionOf,
  latestEntry,
  owedEntries,
  spanOf,
  toIncompleteRun,
  type IncompleteRun,
} from '../planning/incomplete-run.js';
import { findWaitingSpans } from '../planning/waiting-runs.js';
import {
  currentScheduleOf,
  findTime,
  recordIdOf,
  START_GRACE_MS,
  type Decision,
  type JobRecord,
} from '../record/job-record.js';
import { decided, forgotten, paused, resumed, withEntry, type Transition } from '../record/job-transitions.js';
import { spanResolved } from '../record/ledger-transitions.js';
import { contains, spanAt, subtract, within, type Span } from '../record/span.js';
import { findNotDoneSpans, liesBetweenRuns, outcomeOf } from '../record/outcome-facts.js';
import { withOutcomes } from '../record/outcome-transitions.js';
import { isSuperseded } from '../record/renamed-loops.js';
import { findDisplacedRequest, findRequest, isOpenRequest, requested, requestEnded } from '../record/requested-runs.js';
import {
  findDisplacedSeries,
  findRemainingSpans,
  findSeriesUnderWay,
  newSeries,
  withSeries,
} from '../record/retry-series.js';
import { toAttention, type Attention, type WatchedJob } from '../reporting/job-attention.js';
import {
  describeFullRequests,
  describeIgnoredPause,
  describeRefusedRetry,
  SUMMARY_RETRY,
  UNCOUNTED_RETRY,
  UNKNOWN_RETRY,
} from '../reporting/job-messages.js';
import { toStatus, toUniqueNames, type JobState, type JobStatus } from '../reporting/job-status.js';
import { describeFullSeries } from '../reporting/series-messages.js';
import { isPauseIgnored, toNoteEvent } from '../storage/compatibility.js';
import type { JobHistory } from '../storage/job-history.js';
import type { JobRecords, KnownJob } from '../storage/job-records.js';
import { mapInSlices } from '../storage/slices.js';

const MAX_AGE_MS = 55_000;
/** The text must fit into an entry of a log, even if JSON takes six characters for each of its own. */
const LONGEST_REQUESTER = 70;

export interface ListedJob extends JobState {
  readonly id: string;
  readonly status: JobStatus;
  readonly attention: Attention;
}

interface NamedJob {
  readonly id: string;
  readonly name: string;
  readonly state: JobState;
}

/** Lists all jobs for operators, and records their decisions. Methods that wait for the store throw `LockUnavailableError`. */
export class JobOverview {
  #states = new Map<string, JobState>();
  /** Sorted by the names. */
  #listed: readonly ListedJob[] = [];
  #reading: Promise<unknown> = Promise.resolve();
  #validUntil = Number.NEGATIVE_INFINITY;

  constructor(
    private readonly context: JobContext,
    private readonly history: JobHistory,
    private readonly records: JobRecords,
    private readonly inspector: JobInspector,
    private readonly ownJobs: OwnJobs,
  ) {}

  /** Reads all jobs, which `recent` then returns for `validMs`. */
  async readAll(validMs = MAX_AGE_MS): Promise<readonly ListedJob[]> {
    const states = await this.inspector.inspect();
    const prepared = await this.#prepare(states);
    this.#states = states;
    this.#validUntil = this.context.runtime.clock.monotonic() + validMs;
    return this.#list(prepared);
  }

  /** Reads only these jobs. */
  async read(jobs: readonly KnownJob[]): Promise<readonly ListedJob[]> {
    const states = await this.inspector.inspect(jobs);
    const prepared = await this.#prepare(states);
    this.#states = new Map([...this.#states, ...states]);
    return this.#list(prepared).filter(({ id }) => states.has(id));
  }

  /** Reads the matching jobs with their whole history. Of the others it needs only the records, which decide the names. */
  async readMatching(matches: (label: JobLabel) => boolean): Promise<readonly ListedJob[]> {
    const known = await this.records.load(undefined, { skipsArchive: true });
    const wanted = known.filter(({ record }) => matches(record.label));
    if (wanted.length === 0) return [];
    this.#states = new Map(known.map(({ id, record, events, readAt }) => [id, { record, events, now: readAt }]));
    this.#validUntil = Number.NEGATIVE_INFINITY;
    this.records.requestFullHistory();
    return this.read(wanted);
  }

  /** Returns the jobs as they were up to a minute ago, so that frequent calls cost nothing. Never rejects. */
  async recent(): Promise<readonly WatchedJob[]> {
    const now = this.context.runtime.clock.monotonic();
    if (now >= this.#validUntil && !this.history.isPaused) {
      this.#validUntil = now + MAX_AGE_MS;
      this.#reading = this.readAll().catch(() => undefined);
    }
    await this.#reading;
    return this.#listed.map(({ status, attention }) => ({ ...status, ...attention }));
  }

  /** Returns the name under which operators know the job. */
  nameOf({ label }: JobRecord): string {
    return this.#listed.find(({ id }) => id === recordIdOf(label))?.status.name ?? label.name;
  }

  /** Removes a job until it runs again. Returns false if there is no job with this name. */
  async forget(name: string): Promise<boolean> {
    const job = await this.#find(name);
    if (!job) return false;
    // The former names of a renamed loop would come back as overdue jobs without their successor.
    const former = [...this.#states].filter(
      ([id, { record }]) =>
        record.label.id === job.record.label.id &&
        record.schedules.length > 0 &&
        !this.#listed.some((each) => each.id === id),
    );
    for (const { record, events } of [...former.map(([, state]) => state), job]) {
      const { id, variant, name: log } = record.label;
      const at = Math.max(events.at(-1)?.at ?? 0, this.history.now);
      await this.history.append(log, 'forgotten', { at, schedule: '', id, variant, recorded: true });
      await this.#change({ record }, forgotten);
    }
    return true;
  }

  /** Records the decision of an operator. Returns undefined if the job has no incomplete run, or one for another time. */
  async decide(name: string, kind: Decision['kind'], expected: Date | undefined): Promise<JobRecord | undefined> {
    if (expected !== undefined && !(Number(expected) > 0)) {
      throw new LockOptionsError('scheduledAt', expected, 'give the Date in `incomplete.scheduledAt` of the job.');
    }
    const job = await this.#find(name);
    if (!job) return undefined;
    const { incomplete } = job.status;
    const time = Number(
      expected ?? incomplete?.scheduledAt ?? latestEntry(withoutDecisions(job.record), job.now)?.time,
    );
    const isRequested = incomplete?.requested === true && Number(incomplete.scheduledAt) === time;
    const givenUp = job.status.givenUp?.find(({ scheduledAt }) => Number(scheduledAt) === time);
    if (kind === 'resolved') return this.#resolve(job, givenUp && !isRequested ? spanOf(givenUp) : spanAt(time));
    const isLatest = time === latestEntry(job.record, job.now)?.time;
    // The status shows only one request, which need not be that of the latest time.
    if (isRequested || (isLatest && hasUnfulfilledRequest(job.record, time)))
      return this.#change(job, (record, now) => requested(record, time, now, outcomeOf(record, time) !== 'done'));
    return givenUp && (givenUp.range || !isLatest) ? this.#retryGivenUp(job, givenUp) : this.#retryLatest(job, time);
  }

  /**
   * Records that an operator asks for a run for this time. Returns undefined if there is no job with this name.
   * @param ifIncomplete also returns undefined if the time is completed or resolved
   */
  async request(name: string, scheduledAt: Date, ifIncomplete: boolean): Promise<JobRecord | undefined> {
    const time = isDate(scheduledAt) ? scheduledAt.getTime() : NaN;
    const job = await this.#find(name);
    if (Number.isNaN(time))
      throw new LockOptionsError('time of the retry', scheduledAt, 'give a scheduled time that has passed, as a Date.');
    if (job && ifIncomplete && isClosedForRetry(job.record, time)) return undefined;
    const isUnknown = job && ifIncomplete && canRetry(job.record) && outcomeOf(job.record, time) === 'unknown';
    const record = job && !isUnknown && (await this.#retryLatest(job, time));
    if (record) return record;
    if (time <= 0 || time + START_GRACE_MS > this.history.now)
      throw new LockOptionsError('time of the retry', scheduledAt, 'give a scheduled time that has passed.');
    if (isUnknown) throw new LockOptionsError('time of the retry', scheduledAt, UNKNOWN_RETRY);
    return job && this.#requestEarlier(job, scheduledAt, ifIncomplete);
  }

  /** Records that an operator asks for each run in this range that is not done. Returns undefined if it has none. */
  async requestRange(name: string, at: Date, until: Date): Promise<JobRecord | undefined> {
    if (!isDate(at) || !isDate(until) || !(Number(at) >= 0 && at <= until))
      throw new LockOptionsError('range of the retry', until, 'give `at` and `until` as Dates, with `at` first.');
    const job = await this.#find(name);
    if (!job) return undefined;
    const { record, now } = job;
    if (!canRetry(record)) throw toRefusedRetry(job);
    // The operator can't have checked a run that fails after the request.
    let series = newSeries(record, { first: Number(at), last: Math.min(Number(until), now - START_GRACE_MS) }, now);
    if (series.first > series.last)
      throw new LockOptionsError('range of the retry', at, 'let it begin at a time that has passed.');
    const running = record.times.find(({ time, state }) => state === 'running' && contains(series, spanAt(time)));
    // A backlog of `catchUp` can lie anywhere in the range, and such a job may repeat its runs anyway.
    if (running && running.catchUpUntil === undefined) series = { ...series, last: running.time - 1 };
    if (series.first > series.last) return undefined;
    // The times of a downtime are recorded only after its end.
    const hasUnrecordedTimes = (currentScheduleOf(record).nextAt ?? Infinity) <= series.last;
    if (!hasUnrecordedTimes && findRemainingSpans(record, series).length === 0) return undefined;
    const isRepeated = findSeriesUnderWay(record).some(
      ({ first, last, schedule }) => first === series.first && last === series.last && schedule === series.schedule,
    );
    if (isRepeated) return record;
    const displaced = findDisplacedSeries(record);
    if (displaced) throw new LockOptionsError('retry of job', name, describeFullSeries(displaced));
    return this.#change(job, (current, changedAt) => withSeries(current, series, changedAt));
  }

  /** Resolves the open runs in this span, and no others. Returns undefined if it has none. */
  async resolve(name: string, span: Span): Promise<JobRecord | undefined> {
    const job = await this.#find(name);
    return job && this.#resolve(job, span);
  }

  async #resolve(job: ListedJob, span: Span): Promise<JobRecord | undefined> {
    const { record, status, now } = job;
    if (liesBetweenRuns(record, span)) return undefined;
    const givenUp = (status.givenUp ?? []).flatMap((run) => findResolvableParts(run, span));
    const requests = (record.requests ?? []).filter(
      (request) => isOpenRequest(request) && request.state !== 'running' && contains(span, spanAt(request.time)),
    );
    const time = findTimeToResolve(record, span, now);
    const decidedRecord = time === undefined ? undefined : await this.#decideOnTime(job, 'resolved', time);
    const waiting = within(findWaitingSpans(record, now), span);
    const parts = [...givenUp, ...waiting.filter(({ first }) => first !== time)];
    const resolved = [...parts, ...findResolvableTimes(decidedRecord ?? record, span)];
    if (resolved.length + requests.length === 0) return decidedRecord;
    return this.#change(job, (current, at) => {
      const ended = requests.reduce((each, request) => requestEnded(each, request, 'resolved', at), current);
      const closed = parts.reduce((each, part) => spanResolved(each, part, at), ended);
      return withOutcomes(
        withResolvedRetry(closed, resolved, at),
        resolved.map((part) => ({ ...part, outcome: 'resolved' })),
        at,
      );
    });
  }

  #retryGivenUp(job: ListedJob, { scheduledAt, range }: IncompleteRun): Promise<JobRecord> {
    if (range?.includesCompleted) throw new LockOptionsError('retry of job', job.status.name, SUMMARY_RETRY);
    if (range && !range.count) throw new LockOptionsError('retry of job', job.status.name, UNCOUNTED_RETRY);
    return this.#requestEarlier(job, scheduledAt, true);
  }

  #requestEarlier(job: ListedJob, scheduledAt: Date, ifIncomplete: boolean): Promise<JobRecord> {
    const { name } = job.status;
    const time = scheduledAt.getTime();
    if (!canRetry(job.record)) throw toRefusedRetry(job);
    const states = [findTime(job.record, time)?.state, findRequest(job.record, time)?.state];
    if (states.includes('running'))
      throw new LockOptionsError('time of the retry', scheduledAt, 'its run has not ended yet.');
    const displaced = findDisplacedRequest(job.record, time);
    if (displaced) throw new LockOptionsError('retry of job', name, describeFullRequests(displaced.time));
    return this.#change(job, (record, now) => requested(record, time, now, ifIncomplete));
  }

  /** @param by undefined resumes the job. Returns undefined if there is no job with this name. */
  async setPause(name: string, by: string | undefined): Promise<JobRecord | undefined> {
    const job = await this.#find(name);
    if (!job) return undefined;
    const change: Transition = (current, now) =>
      by === undefined ? resumed(current, now) : paused(current, by.slice(0, LONGEST_REQUESTER), now);
    const record = await this.#change(job, change);
    if (by !== undefined && isPauseIgnored(job.events)) this.context.log.warn(describeIgnoredPause(name));
    return record;
  }

  async #retryLatest(job: ListedJob, time: number): Promise<JobRecord | undefined> {
    const isLatest = time === latestEntry(withoutDecisions(job.record), job.now)?.time;
    // Only another request replaces the request of a series.
    return isLatest && !findRequest(job.record, time) ? this.#decideOnTime(job, 'retry', time) : undefined;
  }

  /** The record must have an entry for this time. */
  async #decideOnTime(job: ListedJob, kind: Decision['kind'], time: number): Promise<JobRecord | undefined> {
    // A run that was resolved by mistake can still be repeated.
    const undecided = withoutDecisions(job.record);
    const entry = decidingEntry(owedEntries(undecided, job.now), time);
    const incomplete = toIncompleteRun(undecided, entry, job.now);
    if (!incomplete) return undefined;
    if (kind === 'retry' && incomplete.resolveOnly) throw toRefusedRetry(job);
    const afterToken = lastExecutionOf(job.record, entry);
    const last = job.events.at(-1);
    if (last) {
      const note = { kind, scheduledAt: time, afterToken };
      const { name: log, type, ...event } = toNoteEvent(last, note, this.history.now);
      await this.history.append(log, type, event);
    }
    // The record lacks the entry if no instance has the job.
    return this.#change(job, (record, now) => decided(withEntry(record, entry, now), { kind, time, afterToken }, now));
  }

  async #find(name: string): Promise<ListedJob | undefined> {
    return (await this.readAll()).find(({ status }) => status.name === name);
  }

  async #change({ record: { label } }: Pick<ListedJob, 'record'>, transition: Transition): Promise<JobRecord> {
    const record = this.records.change(label, transition);
    await this.records.save(label);
    // Without this, the change is only visible in a minute.
    this.#validUntil = Number.NEGATIVE_INFINITY;
    return record;
  }

  /** Does the slow part of `#list` in slices. It changes nothing, so other calls never see a list that is half new. */
  #prepare(states: ReadonlyMap<string, JobState>): Promise<ListedJob[]> {
    return mapInSlices(toNamedJobs(states), (job) => this.#toListed(job));
  }

  #list(prepared: readonly ListedJob[]): readonly ListedJob[] {
    const known = new Map([...this.#listed, ...prepared].map((job) => [job.id, job]));
    const listed = toNamedJobs(this.#states).map(({ id, name, state }) => {
      const last = known.get(id);
      const isSame = last?.record === state.record && last.now === state.now && last.status.name === name;
      return isSame ? last : this.#toListed({ id, name, state });
    });
    return (this.#listed = listed.sort((one, other) => (one.status.name < other.status.name ? -1 : 1)));
  }

  #toListed({ id, name, state }: NamedJob): ListedJob {
    const status = toStatus(name, state);
    const hasJob = this.ownJobs.find(id)?.switch?.isOn === true;
    return { id, ...state, status, attention: toAttention(state.record, status, hasJob, state.now) };
  }
}

/** A resolved request counts too, because it may have been resolved by mistake. */
function hasUnfulfilledRequest(record: JobRecord, time: number): boolean {
  const request = findRequest(record, time);
  const isRunning = [request, findTime(record, time)].some((run) => run?.state === 'running');
  return request !== undefined && !isRunning && outcomeOf(record, time) !== 'done';
}

function toNamedJobs(states: ReadonlyMap<string, JobState>): NamedJob[] {
  const registered = [...states].filter(([, { record }]) => record.schedules.length > 0);
  const records = registered.map(([, { record }]) => record);
  const jobs = registered.filter(([, { record }]) => !isSuperseded(record, records));
  const names = toUniqueNames(jobs.map(([, { record }]) => record));
  return jobs.map(([id, state], index) => ({ id, name: names[index]!, state }));
}

function toRefusedRetry({ status, attention }: ListedJob): LockOptionsError {
  return new LockOptionsError('retry of job', status.name, describeRefusedRetry(attention));
}

/** A range that includes completed runs can be resolved only as a whole. */
function findResolvableParts(run: IncompleteRun, span: Span): Span[] {
  const open = spanOf(run);
  return run.range?.includesCompleted && !contains(span, open) ? [] : within([open], span);
}

/** Returns the parts of the span whose times are not done, and not running. */
function findResolvableTimes(record: JobRecord, span: Span): Span[] {
  const running = [...record.times, ...(record.requests ?? [])].filter(({ state }) => state === 'running');
  const runningSpans = running.map(({ time }) => spanAt(time));
  return within(findNotDoneSpans(record), span).flatMap((part) => subtract(part, runningSpans));
}

/** The decision to retry a time outlasts that retry, and would keep the time open. */
function withResolvedRetry(record: JobRecord, resolved: readonly Span[], now: number): JobRecord {
  const { decision } = record;
  const isResolved = decision?.kind === 'retry' && resolved.some((span) => contains(span, spanAt(decision.time)));
  return isResolved ? decided(record, { ...decision, kind: 'resolved' }, now) : record;
}

/** A resolved time is open again once an operator has retried it without a condition. */
function isClosedForRetry(record: JobRecord, time: number): boolean {
  const outcome = outcomeOf(record, time);
  const request = findRequest(record, time);
  const isReopened =
    (request && isOpenRequest(request)) || (record.decision?.kind === 'retry' && record.decision.time === time);
  return outcome === 'done' || outcome === 'empty' || (outcome === 'resolved' && !isReopened);
}

function withoutDecisions(record: JobRecord): JobRecord {
  return { ...record, decision: undefined, ledger: undefined };
}

/** Returns the time in the span that needs a decision in the record: the latest one, or one that `catchUp` would start. */
function findTimeToResolve(record: JobRecord, span: Span, now: number): number | undefined {
  const latest = latestEntry(withoutDecisions(record), now);
  if (latest && contains(span, spanAt(latest.time))) return latest.time;
  // The ledger takes the times of a longer span. A single entry gets a decision, which earlier releases follow too.
  if (!currentScheduleOf(record).catchesUpAll || span.first < span.last) return undefined;
  return owedEntries(record, now).find(
    (entry) => entry.time === span.first && findRetry(record, entry, now) === 'catchUp',
  )?.time;
}
