import { isPermanent, LockOptionsError, LockUnavailableError, toNodeFailures } from '../common/errors.js';
import { readOwner } from '../stores/owner.js';
import { findGaps } from './call-gaps.js';
import {
  findDecidingRun,
  findDueTime,
  findIncompleteRun,
  hasFailed,
  isResolved,
  runsOf,
  type IncompleteRun,
  type RunEvent,
} from './incomplete-run.js';
import {
  keyOf,
  readJobs,
  type JobEvent,
  type JobEvents,
  type JobEventType,
  type JobNote,
  type StoredEvent,
} from './job-events.js';
import { workName } from './job-identity.js';
import { toJobRecords, type JobRecord, type JobStatus } from './job-status.js';
import { hasMark, type JobContext } from './job.js';

const DAY_MS = 86_400_000;
/** How long an overdue job is reported, for example if it was removed from the application. */
const KEEP_OVERDUE_MS = 30 * DAY_MS;
/** Longer than any event that it hides. */
const KEEP_FORGOTTEN_MS = 1000 * DAY_MS;
const LONGEST_ENTRY = 500;
const NOTES_OF_TICKS: readonly (JobNote['kind'] | undefined)[] = ['unneeded', 'heartbeat', 'finished'];
const MAX_AGE_MS = 55_000;
/** How long nothing is recorded after an error that somebody has to fix, such as a missing table. */
const PAUSE_AFTER_ERROR_MS = 3_600_000;

/** Reads and writes the runs of scheduled jobs, in logs that all instances share. */
export class JobHistory {
  #recent: Promise<readonly JobStatus[]> = Promise.resolve([]);
  #recentUntil = Number.NEGATIVE_INFINITY;
  #pausedUntil = Number.NEGATIVE_INFINITY;
  #hasWarned = false;
  /** The names that several jobs have, by the last read. */
  #sharedNames = new Set<string>();

  constructor(private readonly context: JobContext) {}

  get isPaused(): boolean {
    return !this.context.capabilities.find('logs') || this.context.runtime.clock.monotonic() < this.#pausedUntil;
  }

  /** The time of the store. A wrong clock would report jobs of other instances. */
  get now(): number {
    return this.context.runtime.clock.wall() + (this.context.store.clockCorrection?.() ?? 0);
  }

  /** Records an event. A shutdown waits for it. Never rejects. */
  record(job: string, type: JobEventType, event: JobEvent): Promise<void> {
    if (this.isPaused) return Promise.resolve();
    const written = this.append(job, type, event).catch((error: LockUnavailableError) => this.#pauseIfPermanent(error));
    this.context.shutdown.waitFor(written);
    return written;
  }

  /** @throws LockUnavailableError, as do the other methods that wait for the store */
  async append(job: string, type: JobEventType, event: JobEvent): Promise<void> {
    const { run } = event;
    const shortened = { ...event, run: run && { ...run, error: run.error && '…' } };
    const withoutKey = { ...shortened, key: undefined, run: run && { ...shortened.run, key: '' } };
    const entries = [event, shortened, withoutKey].map((each) => JSON.stringify(each));
    const entry = entries.find(({ length }) => length <= LONGEST_ENTRY) ?? entries.at(-1)!;
    const untilOverdueMs = Math.max(0, (event.overdueAt ?? event.at) - event.at);
    const keepForMs = type === 'forgotten' ? KEEP_FORGOTTEN_MS : untilOverdueMs + KEEP_OVERDUE_MS;
    const log = event.id && this.#sharedNames.has(job) ? `${job} #${event.id}` : job;
    await this.context.capabilities
      .require('logs')
      .appendToLog(`${log} ${type}`, entry, keepForMs)
      .catch(throwHistoryError);
    // Without this, the change is only visible in a minute. Ticks are too frequent for it.
    if (!run && !NOTES_OF_TICKS.includes(event.note?.kind)) this.#recentUntil = Number.NEGATIVE_INFINITY;
  }

  /** Reads all jobs, which `recent` then returns for `validMs`. */
  async read(validMs = MAX_AGE_MS): Promise<{ records: readonly JobRecord[]; forgotten: JobEvents }> {
    const { now } = this;
    let jobs = await this.#readJobs();
    const running = jobs.flatMap((events) =>
      runsOf(events)
        .filter(({ type }) => type === 'running')
        .map((run) => this.#hasLostKey(run, events).then((isLost) => isLost && run.run.token)),
    );
    const killed = new Set((await Promise.all(running)).filter((token) => token !== false));
    // A run may have ended normally since the first read.
    if (killed.size > 0) jobs = await this.#readJobs();
    const current = jobs.map(withoutForgotten).filter((events) => events.length > 0);
    const checked = current.map(async (events) => {
      const time = findDueTime(events, now);
      const ended = withLost(events, (token) => killed.has(token));
      return this.#withClosedGaps(await this.#withMark(ended, time), time);
    });
    const records = toJobRecords(await Promise.all(checked), now);
    this.#recent = Promise.resolve(records.map(({ status }) => status));
    this.#recentUntil = this.context.runtime.clock.monotonic() + validMs;
    return { records, forgotten: jobs.filter((events) => events.at(-1)!.type === 'forgotten').flat() };
  }

  /** Returns the jobs as they were up to a minute ago, so that frequent calls cost nothing. Never rejects. */
  recent(): Promise<readonly JobStatus[]> {
    const now = this.context.runtime.clock.monotonic();
    if (now >= this.#recentUntil && !this.isPaused) {
      this.#recentUntil = now + MAX_AGE_MS;
      const last = this.#recent;
      this.#recent = this.read().then(
        ({ records }) => records.map(({ status }) => status),
        () => last,
      );
    }
    return this.#recent;
  }

  /** For the holder of the key of a job. No earlier run can still have it. */
  async readUnderLock(id: string, time: number): Promise<IncompleteRun | undefined> {
    const events = (await this.#readJobs()).find((job) => job.some((event) => event.id === id)) ?? [];
    return findIncompleteRun(
      await this.#withMark(
        withLost(withoutForgotten(events), () => true),
        time,
      ),
      time,
      this.now,
    );
  }

  /** Removes a job until it runs again. Returns false if there is no job with this name. */
  async forget(name: string): Promise<boolean> {
    const last = (await this.#find(name))?.events.at(-1);
    if (last) await this.append(last.name, 'forgotten', { at: Math.max(last.at, this.now), schedule: '', id: last.id });
    return last !== undefined;
  }

  /** Records the decision of an operator. Returns false if the job has no incomplete run, or one for another time. */
  async decide(name: string, kind: 'retry' | 'resolved', expected: Date | undefined): Promise<boolean> {
    if (expected !== undefined && !(Number(expected) > 0)) {
      throw new LockOptionsError('scheduledAt', expected, 'give the Date in `incomplete.scheduledAt` of the job.');
    }
    const record = await this.#find(name);
    // A run that was resolved by mistake can still be repeated.
    const events = record?.events.filter(({ note }) => note?.kind !== 'resolved') ?? [];
    const scheduledAt = findDueTime(events, this.now);
    if (!record || scheduledAt === undefined || scheduledAt !== Number(expected ?? scheduledAt)) return false;
    if (!findIncompleteRun(events, scheduledAt, this.now)) return false;
    if (kind === 'retry' && record.events.at(-1)!.mode !== undefined) {
      const remedy =
        'only a `@Cron` method without its own `once` or `oncePerTick` can be repeated. Do the work in another way, and mark the run as resolved.';
      throw new LockOptionsError('retry of job', name, remedy);
    }
    const afterToken = findDecidingRun(record.events, scheduledAt)?.run.token ?? 0;
    const { name: log, type, ...event } = this.#toNote(record.events, { kind, scheduledAt, afterToken });
    await this.append(log, type, event);
    return true;
  }

  async #find(name: string): Promise<JobRecord | undefined> {
    return (await this.read()).records.find(({ status }) => status.name === name);
  }

  /** Repeats the fields of the last event, because earlier releases take the schedule from it. */
  #toNote(events: JobEvents, note: JobNote): StoredEvent {
    const last = events.at(-1)!;
    return { ...last, type: 'note', at: Math.max(last.at, this.now), key: keyOf(last), run: undefined, note };
  }

  #pauseIfPermanent(error: LockUnavailableError): void {
    if (!(error instanceof LockUnavailableError) || !isPermanent(error)) return;
    this.#pausedUntil = this.context.runtime.clock.monotonic() + PAUSE_AFTER_ERROR_MS;
    if (!this.#hasWarned) this.context.log.warn(`The runs of scheduled jobs are not recorded. ${error.message}`);
    this.#hasWarned = true;
  }

  async #readJobs(): Promise<JobEvents[]> {
    const jobs = readJobs(await this.context.capabilities.require('logs').readLogs().catch(throwHistoryError));
    const names = jobs.map((events) => events.at(-1)!.name).sort();
    this.#sharedNames = new Set(names.filter((name, index) => name === names[index + 1]));
    return jobs;
  }

  /** Whether the key of a run has another holder by now, or none. */
  async #hasLostKey({ run }: RunEvent, events: JobEvents): Promise<boolean> {
    const { token, pod, pid, startedAt } = run;
    const key = run.key || lastKey(events);
    const state = key && (await this.context.store.inspect?.(key).catch(() => undefined));
    if (!state) return false;
    // With several nodes, a failed attempt of another process can have left a higher token.
    const { locked, fencingToken = token, owner = '' } = state;
    const holder = readOwner(owner);
    const isSameHolder = holder?.pod === pod && holder.pid === pid && holder.since.getTime() <= startedAt;
    return !locked || (fencingToken !== token && !isSameHolder);
  }

  /** Adds a note if a run only seems to be incomplete, because its process could not record its end. */
  async #withMark(events: JobEvents, time: number | undefined): Promise<JobEvents> {
    if (time === undefined || !findIncompleteRun(events, time, 0) || hasFailed(events, time)) return events;
    const last = findDecidingRun(events, time);
    if (last ? last.type === 'done' : findGaps(events, time).length > 0) return events;
    const key = last?.run.key || lastKey(events);
    const { name: method, id = method } = last ?? events.at(-1)!;
    const isMarked = (job: string): Promise<boolean> =>
      hasMark(this.context, key!, workName(job, time)).catch(() => false);
    if (!key || !(await Promise.all([method, id].map(isMarked))).includes(true)) return events;
    const note = this.#toNote(events, { kind: 'marked', scheduledAt: time, afterToken: last?.run.token ?? 0 });
    return [...events, await this.#keepMark(note)];
  }

  /** Adds a note for each omitted call that another instance has completed since. */
  async #withClosedGaps(events: JobEvents, time: number | undefined): Promise<JobEvents> {
    if (time === undefined || isResolved(events, time)) return events;
    // Many instances can have omitted the same call.
    const gaps = new Map(findGaps(events, time).map((gap) => [`${gap.key} ${gap.note?.mark}`, gap]));
    const notes = [...gaps.values()].map(async ({ key, note: { mark } = {} }) => {
      if (!key || !mark || !(await hasMark(this.context, key, mark).catch(() => false))) return [];
      return this.#keepMark({ ...this.#toNote(events, { kind: 'marked', scheduledAt: time, mark }), key });
    });
    return [...events, ...(await Promise.all(notes)).flat()];
  }

  /** A mark expires long before the history. */
  async #keepMark(note: StoredEvent): Promise<StoredEvent> {
    const { name, type, ...event } = note;
    await this.append(name, type, event).catch(() => undefined);
    return note;
  }
}

/** The entry of a run has less room for a long key than other entries. */
function lastKey(events: JobEvents): string | undefined {
  return events.map(keyOf).findLast(Boolean);
}

function withoutForgotten(events: JobEvents): JobEvents {
  return events.slice(events.findLastIndex(({ type }) => type === 'forgotten') + 1);
}

/** Adds the end of runs whose process could not record it. */
function withLost(events: JobEvents, isLost: (token: number) => boolean): JobEvents {
  const lost = runsOf(events).filter(({ type, run }) => type === 'running' && isLost(run.token));
  return events.flatMap((event) =>
    lost.includes(event as RunEvent) ? [event, { ...event, type: 'lost' as const }] : event,
  );
}

function throwHistoryError(error: unknown): never {
  const causes = toNodeFailures(error);
  const reasons = causes.map(({ node, reason }) => `${node}: ${reason}`).join('; ');
  throw new LockUnavailableError('', causes, `The history of scheduled jobs is unavailable: ${reasons}.`);
}
