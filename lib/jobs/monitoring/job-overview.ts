import type { JobInspector } from './job-inspector.js';
import { hasFullName, type JobLabel } from '../job-identity.js';
import { type JobRecord } from '../record/job-record.js';
import { isSuperseded } from '../record/renamed-loops.js';
import { toAttention, type Attention, type WatchedJob } from '../reporting/job-attention.js';
import { toStatus, toUniqueNames, type JobState, type JobStatus } from '../reporting/job-status.js';
import type { SharedState } from '../running/run-steps.js';
import type { KnownJob } from '../storage/job-records.js';
import { mapInSlices } from '../storage/slices.js';

const MAX_AGE_MS = 55_000;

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

/** Lists all jobs, and keeps the last list. Methods that wait for the store throw `LockUnavailableError`. */
export class JobOverview {
  #states = new Map<string, JobState>();
  /** Sorted by the names. */
  #listed: readonly ListedJob[] = [];
  #reading: Promise<unknown> = Promise.resolve();
  #validUntil = Number.NEGATIVE_INFINITY;

  constructor(
    private readonly jobs: SharedState,
    private readonly inspector: JobInspector,
  ) {}

  /** Reads all jobs, which `recent` then returns for `validMs`. */
  async readAll(validMs = MAX_AGE_MS): Promise<readonly ListedJob[]> {
    const states = await this.inspector.inspect();
    const prepared = await this.#prepare(states);
    this.#states = states;
    this.#validUntil = this.jobs.context.runtime.clock.monotonic() + validMs;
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
    const known = await this.jobs.records.load(undefined, { skipsArchive: true });
    const wanted = known.filter(({ record }) => matches(record.label));
    if (wanted.length === 0) return [];
    this.#states = new Map(known.map(({ id, record, events, readAt }) => [id, { record, events, now: readAt }]));
    this.expire();
    this.jobs.records.requestFullHistory();
    return this.read(wanted);
  }

  /** Returns the jobs as they were up to a minute ago, so that frequent calls cost nothing. Never rejects. */
  async recent(): Promise<readonly WatchedJob[]> {
    const now = this.jobs.context.runtime.clock.monotonic();
    if (now >= this.#validUntil && !this.jobs.history.isPaused) {
      this.#validUntil = now + MAX_AGE_MS;
      this.#reading = this.readAll().catch(() => undefined);
    }
    await this.#reading;
    return this.#listed.map(({ status, attention }) => ({ ...status, ...attention }));
  }

  /** Returns the records that a renamed loop has under its former names. They are not listed. */
  formerStatesOf({ label }: JobRecord): JobState[] {
    return [...this.#states]
      .filter(([id]) => !this.#listed.some((each) => each.id === id))
      .map(([, state]) => state)
      .filter(({ record }) => record.label.id === label.id && record.schedules.length > 0);
  }

  /** Must be called after a change, which `recent` would otherwise show only in a minute. */
  expire(): void {
    this.#validUntil = Number.NEGATIVE_INFINITY;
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
    const hasJob = this.jobs.ownJobs.find(id)?.switch?.isOn === true;
    const attention = toAttention(state.record, status, hasJob, state.now);
    return { id, ...state, status, attention: { ...attention, keptErrors: this.jobs.history.keptErrors.of(id) } };
  }
}

/** Code builds the name of an added job itself, but the list shortens a long one, and that of a single one. */
export function findByName(jobs: readonly ListedJob[], name: string): ListedJob | undefined {
  const listed = jobs.find(({ status }) => status.name === name);
  if (listed) return listed;
  const matching = jobs.filter(({ record }) => hasFullName(record.label, name));
  return matching.length === 1 ? matching[0] : undefined;
}

function toNamedJobs(states: ReadonlyMap<string, JobState>): NamedJob[] {
  const registered = [...states].filter(([, { record }]) => record.schedules.length > 0);
  const records = registered.map(([, { record }]) => record);
  const jobs = registered.filter(([, { record }]) => !isSuperseded(record, records));
  const names = toUniqueNames(jobs.map(([, { record }]) => record));
  return jobs.map(([id, state], index) => ({ id, name: names[index]!, state }));
}
