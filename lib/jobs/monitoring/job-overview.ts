import { isDate } from 'node:util/types';
import { LockOptionsError } from '../../common/errors.js';
import type { JobInspector } from './job-inspector.js';
import { JOB_KINDS } from '../job-kind.js';
import type { JobContext } from '../job.js';
import type { OwnJobs } from '../own-jobs.js';
import {
  canRetry,
  lastExecutionOf,
  latestEntry,
  toIncompleteRun,
  type IncompleteRun,
} from '../planning/incomplete-run.js';
import { CLOCK_TOLERANCE_MS, findTime, START_GRACE_MS, type Decision, type JobRecord } from '../record/job-record.js';
import { decided, forgotten, paused, resumed, withEntry, type Transition } from '../record/job-transitions.js';
import { spanResolved } from '../record/ledger-transitions.js';
import { findDisplacedRequest, findRequest, requested, requestEnded } from '../record/requested-runs.js';
import { toAttention, type Attention, type WatchedJob } from '../reporting/job-attention.js';
import {
  describeFullRequests,
  describeIgnoredPause,
  describeRefusedRetry,
  SUMMARY_RETRY,
  UNCOUNTED_RETRY,
} from '../reporting/job-messages.js';
import { toStatus, toUniqueNames, type JobState, type JobStatus } from '../reporting/job-status.js';
import { isPauseIgnored, toNoteEvent } from '../storage/compatibility.js';
import type { JobHistory } from '../storage/job-history.js';
import type { JobRecords, KnownJob } from '../storage/job-records.js';

const MAX_AGE_MS = 55_000;
/** The text must fit into an entry of a log, even if JSON takes six characters for each of its own. */
const LONGEST_REQUESTER = 70;

export interface ListedJob extends JobState {
  readonly id: string;
  readonly status: JobStatus;
  readonly attention: Attention;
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
    this.#states = await this.inspector.inspect();
    this.#validUntil = this.context.runtime.clock.monotonic() + validMs;
    return this.#list();
  }

  /** Reads only these jobs. */
  async read(jobs: readonly KnownJob[]): Promise<readonly ListedJob[]> {
    const states = await this.inspector.inspect(jobs);
    this.#states = new Map([...this.#states, ...states]);
    return this.#list().filter(({ id }) => states.has(id));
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

  /** Removes a job until it runs again. Returns false if there is no job with this name. */
  async forget(name: string): Promise<boolean> {
    const job = await this.#find(name);
    if (!job) return false;
    const { label } = job.record;
    const { id, variant } = label;
    const at = Math.max(job.events.at(-1)?.at ?? 0, this.history.now);
    await this.history.append(label.name, 'forgotten', { at, schedule: '', id, variant, recorded: true });
    this.records.change(label, forgotten);
    await this.#save(job);
    return true;
  }

  /** Records the decision of an operator. Returns undefined if the job has no incomplete run, or one for another time. */
  async decide(name: string, kind: Decision['kind'], expected: Date | undefined): Promise<JobRecord | undefined> {
    if (expected !== undefined && !(Number(expected) > 0)) {
      throw new LockOptionsError('scheduledAt', expected, 'give the Date in `incomplete.scheduledAt` of the job.');
    }
    const job = await this.#find(name);
    if (!job) return undefined;
    const shownTime = Number(job.status.incomplete?.scheduledAt);
    const isShown = shownTime === Number(expected ?? shownTime);
    if (isShown && job.status.incomplete?.requested) {
      if (kind === 'retry') return this.#change(job, (record, now) => requested(record, shownTime, now));
      return this.#change(job, (record, now) => requestEnded(record, findRequest(record, shownTime)!, 'resolved', now));
    }
    const time = Number(expected ?? shownTime);
    const givenUp = job.status.givenUp?.find(({ scheduledAt }) => Number(scheduledAt) === time);
    const isLatest = time === latestEntry(job.record, job.now)?.time;
    if (givenUp && (givenUp.range || !isLatest)) return this.#decideOnGivenUp(job, kind, givenUp);
    return this.#decideOnLatest(job, kind, expected);
  }

  /** Records that an operator asks for a run for this time. Returns undefined if there is no job with this name. */
  async request(name: string, scheduledAt: Date): Promise<JobRecord | undefined> {
    const time = isDate(scheduledAt) ? scheduledAt.getTime() : NaN;
    const job = await this.#find(name);
    if (Number.isNaN(time))
      throw new LockOptionsError('time of the retry', scheduledAt, 'give a scheduled time that has passed, as a Date.');
    if (time <= 0 || time + START_GRACE_MS > this.history.now)
      throw new LockOptionsError('time of the retry', scheduledAt, 'give a scheduled time that has passed.');
    if (!job) return undefined;
    return (await this.#decideOnLatest(job, 'retry', scheduledAt)) ?? this.#requestEarlier(job, scheduledAt);
  }

  #decideOnGivenUp(job: ListedJob, kind: Decision['kind'], { scheduledAt, range }: IncompleteRun): Promise<JobRecord> {
    const span = { first: Number(scheduledAt), last: Number(range?.last ?? scheduledAt) };
    if (kind === 'resolved') return this.#change(job, (record, now) => spanResolved(record, span, now));
    if (range?.includesCompleted) throw new LockOptionsError('retry of job', job.status.name, SUMMARY_RETRY);
    if (range && !range.count) throw new LockOptionsError('retry of job', job.status.name, UNCOUNTED_RETRY);
    return this.#requestEarlier(job, scheduledAt);
  }

  #requestEarlier(job: ListedJob, scheduledAt: Date): Promise<JobRecord> {
    const { name } = job.status;
    const time = scheduledAt.getTime();
    if (!canRetry(job.record)) throw toRefusedRetry(job);
    const states = [findTime(job.record, time)?.state, findRequest(job.record, time)?.state];
    if (states.includes('running'))
      throw new LockOptionsError('time of the retry', scheduledAt, 'its run has not ended yet.');
    const displaced = findDisplacedRequest(job.record, time);
    if (displaced) throw new LockOptionsError('retry of job', name, describeFullRequests(displaced.time));
    return this.#change(job, (record, now) => requested(record, time, now));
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

  async #decideOnLatest(
    job: ListedJob,
    kind: Decision['kind'],
    expected: Date | undefined,
  ): Promise<JobRecord | undefined> {
    // A run that was resolved by mistake can still be repeated.
    const undecided = { ...job.record, decision: undefined };
    const entry = latestEntry(undecided, job.now);
    const incomplete = entry && toIncompleteRun(undecided, entry, job.now);
    if (!incomplete || entry.time !== Number(expected ?? entry.time)) return undefined;
    if (kind === 'retry' && incomplete.resolveOnly) throw toRefusedRetry(job);
    const [{ time }, afterToken] = [entry, lastExecutionOf(job.record, entry)];
    const last = job.events.at(-1);
    if (last) {
      const {
        name: log,
        type,
        ...event
      } = toNoteEvent(last, { kind, scheduledAt: time, afterToken }, this.history.now);
      await this.history.append(log, type, event);
    }
    // The record lacks the entry if no instance has the job.
    this.records.change(job.record.label, (record, now) =>
      decided(withEntry(record, entry, now), { kind, time, afterToken }, now),
    );
    await this.#save(job);
    return job.record;
  }

  async #find(name: string): Promise<ListedJob | undefined> {
    return (await this.readAll()).find(({ status }) => status.name === name);
  }

  async #change(job: ListedJob, transition: Transition): Promise<JobRecord> {
    const record = this.records.change(job.record.label, transition);
    await this.#save(job);
    return record;
  }

  async #save({ record }: ListedJob): Promise<void> {
    await this.records.save(record.label);
    // Without this, the change is only visible in a minute.
    this.#validUntil = Number.NEGATIVE_INFINITY;
  }

  #list(): readonly ListedJob[] {
    const registered = [...this.#states].filter(([, { record }]) => record.schedules.length > 0);
    const records = registered.map(([, { record }]) => record);
    const jobs = registered.filter(([, { record }]) => hasUnfinishedRuns(record) || !hasSuccessor(record, records));
    const names = toUniqueNames(jobs.map(([, { record }]) => record));
    const before = new Map(this.#listed.map((job) => [job.id, job]));
    const listed = jobs.map(([id, state], index) => {
      const last = before.get(id);
      const isSame = last?.record === state.record && last.now === state.now && last.status.name === names[index];
      if (isSame) return last;
      const status = toStatus(names[index]!, state);
      const hasJob = this.ownJobs.find(id)?.switch?.isOn === true;
      return { id, ...state, status, attention: toAttention(state.record, status, hasJob, state.now) };
    });
    return (this.#listed = listed.sort((one, other) => (one.status.name < other.status.name ? -1 : 1)));
  }
}

function toRefusedRetry({ status, attention }: ListedJob): LockOptionsError {
  return new LockOptionsError('retry of job', status.name, describeRefusedRetry(attention));
}

/** The times after the last run of a renamed job look missed, but its successor has had them. */
function hasUnfinishedRuns({ ledger, schedules: [current] }: JobRecord): boolean {
  return ledger?.open.some(({ first }) => first < (current!.nextAt ?? Infinity)) ?? false;
}

/** Whether the cron job of a loop was renamed: a new one with the same schedule has run at the next time of the old one. */
function hasSuccessor({ label, schedules: [current], times }: JobRecord, others: readonly JobRecord[]): boolean {
  const { text, nextAt = Infinity } = current!;
  if (!JOB_KINDS[label.kind].isLoop || times.some(({ time, executions }) => executions > 0 && time >= nextAt))
    return false;
  return others.some(
    ({ label: { id, variant }, schedules: [other] }) =>
      id === label.id &&
      variant !== label.variant &&
      other!.text === text &&
      other!.since > current!.seenAt &&
      other!.since >= nextAt - CLOCK_TOLERANCE_MS &&
      (other!.lastRun ?? 0) >= nextAt,
  );
}
