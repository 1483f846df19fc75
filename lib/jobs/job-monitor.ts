import { AsyncResource } from 'node:async_hooks';
import { pause } from '../common/promises.js';
import { allowedCallDelayMs, findCallerDeadline, findGaps } from './call-gaps.js';
import { findDecidingRun, isBeingCalled, runsOf, START_GRACE_MS } from './incomplete-run.js';
import { announcesNextTime, type JobEvents, type JobNote } from './job-events.js';
import type { JobHistory } from './job-history.js';
import { workName } from './job-identity.js';
import { OVERDUE_GRACE_MS, type JobRecorder } from './job-recorder.js';
import type { JobRecord } from './job-status.js';
import { JobWarnings } from './job-warnings.js';
import { hasMark, type Job, type JobContext, type JobSchedule, type RegisteredJob, type Tick } from './job.js';

/** The scheduler adds its jobs only when the application has started. */
const FIRST_CHECK_MS = 1000;
const IDLE_CHECK_MS = 60_000;
/** While a run is incomplete, or the store is unavailable. */
const URGENT_CHECK_MS = 3000;
/** A retry of a resolved run is noticed within seconds for so long after that decision, and before the next scheduled time. */
const RECONSIDER_MS = 900_000;
/** While another instance runs a job. This asks only for its key, and not for the whole history. */
export const WATCH_MS = 2000;

/** The calls of a job on this instance. */
interface Calls {
  /** The last scheduled time that has reached the method. */
  time: number;
  open: number;
  pausedUntil: number;
  /** Cancels the check for the case that the next tick does not come. */
  cancelCheck?: () => void;
}

/** Compares the history with the schedules: reports incomplete runs, and starts those that are to be repeated. */
export class JobMonitor {
  readonly #warnings: JobWarnings;
  readonly #watches = new Map<string, Promise<void>>();
  /** The methods with `oncePerTick` that a job has called on this instance, by their ids. */
  readonly #calledJobs = new Map<string, Job>();
  /** By the id of the job. */
  readonly #calls = new Map<string, Calls>();
  #records = new Map<string | undefined, JobRecord>();
  #jobs: readonly RegisteredJob[] | undefined;
  /** A repeated run must not inherit the request or the transaction of the code that has caused the check. */
  readonly #checkInOwnContext = AsyncResource.bind(() => void this.#check());
  #isChecking = false;
  #nextCheckAt = Infinity;
  /** By the clock of the store. */
  #checkedAt = 0;
  #cancelCheck: (() => void) | undefined;
  #cancelDueTimers: (() => void)[] = [];

  constructor(
    private readonly context: JobContext,
    private readonly history: JobHistory,
    private readonly recorder: JobRecorder,
    private readonly stopped: AbortSignal,
  ) {
    this.#warnings = new JobWarnings(context);
    stopped.addEventListener('abort', () =>
      [
        this.#cancelCheck,
        ...this.#cancelDueTimers,
        ...[...this.#calls.values()].map((each) => each.cancelCheck),
      ].forEach((cancel) => cancel?.()),
    );
  }

  get isRunning(): boolean {
    return this.#jobs !== undefined && !this.history.isPaused;
  }

  start(jobs: readonly RegisteredJob[]): void {
    this.#jobs = jobs;
    this.checkWithin(FIRST_CHECK_MS);
  }

  checkWithin(ms: number): void {
    const { clock, timers } = this.context.runtime;
    if (!this.#jobs || this.stopped.aborted || clock.monotonic() + ms >= this.#nextCheckAt) return;
    this.#nextCheckAt = clock.monotonic() + ms;
    this.#cancelCheck?.();
    this.#cancelCheck = timers.start(this.#checkInOwnContext, ms);
  }

  checkIfIncomplete(id: string): void {
    if (this.#isChecking || this.#records.get(id)?.status.incomplete) this.checkWithin(FIRST_CHECK_MS);
  }

  /** Returns the other names under which an earlier release has run the job. Its marks have only the name. */
  formerNames(id: string): string[] {
    const names = new Set(this.#records.get(id)?.events.flatMap((event) => (event.id ? [] : event.name)));
    return [...names].filter((name) => !this.#jobs?.some((job) => job.name === name));
  }

  /** Must be called when a tick has reached the method of a job. */
  ticked(id: string, { time = 0, nextTime }: Tick): void {
    const calls = Object.assign(this.#callsOf(id), { time, pausedUntil: 0 });
    calls.cancelCheck?.();
    if (nextTime - time >= IDLE_CHECK_MS || !this.isRunning || this.stopped.aborted) return;
    // The history is not read for each time of so frequent a job.
    const dueInMs = nextTime - time + START_GRACE_MS;
    calls.cancelCheck = this.context.runtime.timers.start(() => this.checkWithin(FIRST_CHECK_MS), dueInMs);
  }

  isLastTick(id: string, time: number): boolean {
    return this.#calls.get(id)?.time === time;
  }

  /** Must be called when a job calls a method with `oncePerTick`. Before that, nothing tells when the method is due. */
  called(job: Job, schedule: JobSchedule, scheduledAt: number): void {
    const note: JobNote = { kind: 'called', scheduledAt };
    if (!this.#jobs || !this.recorder.rememberTick(job, schedule, note)) return;
    this.#calledJobs.set(job.id, job);
    const status = this.#records.get(job.id)?.status;
    // The previous run has announced this time.
    if (status && !status.incomplete && !status.resolved) return;
    void this.recorder.note(job, schedule, note);
    this.checkWithin(START_GRACE_MS);
  }

  /** Must be called when a tick finds the work of `once` done. Other instances can't tell that from a missed time. */
  foundDone(job: Job, schedule: JobSchedule, scheduledAt: number): void {
    const note: JobNote = { kind: 'unneeded', scheduledAt };
    if (!this.recorder.rememberTick(job, schedule, note)) return;
    void this.recorder.note(job, schedule, note);
    this.checkIfIncomplete(job.id);
  }

  /** Must be called when the work of a job starts. Returns the function to call at its end. */
  working(id: string): (isDone: boolean) => void {
    const calls = this.#callsOf(id);
    calls.open++;
    return (isDone) => {
      calls.open--;
      if (!isDone || this.#records.get(id)?.status.incomplete) this.checkWithin(FIRST_CHECK_MS);
    };
  }

  /** Checks the history when the present holder of the key has ended, unless it has left this mark. */
  async watch(key: string, mark?: string): Promise<void> {
    if (!this.isRunning) return;
    if (!this.#watches.has(key)) this.#watches.set(key, this.#watch(key, mark));
    await this.#watches.get(key);
  }

  async #watch(key: string, mark: string | undefined): Promise<void> {
    const { context, stopped } = this;
    try {
      for (let holder: string | undefined; ;) {
        await pause(context.runtime, WATCH_MS, stopped, true);
        if (stopped.aborted) return;
        const { locked, released, owner } = await context.capabilities.require('inspect').inspect(key);
        if (!locked || released || (holder ??= owner) !== owner) break;
      }
      if (mark === undefined || !(await hasMark(context, key, mark))) this.checkWithin(0);
    } catch {
      this.checkWithin(URGENT_CHECK_MS);
    } finally {
      this.#watches.delete(key);
    }
  }

  #callsOf(id: string): Calls {
    if (!this.#calls.has(id)) this.#calls.set(id, { time: 0, open: 0, pausedUntil: 0 });
    return this.#calls.get(id)!;
  }

  async #check(): Promise<void> {
    this.#nextCheckAt = Infinity;
    this.checkWithin(this.#isChecking ? FIRST_CHECK_MS : IDLE_CHECK_MS);
    if (this.#isChecking || this.history.isPaused) return;
    this.#isChecking = true;
    this.#checkedAt = this.history.now;
    try {
      const records = await this.#completeHistory();
      if (this.stopped.aborted) return;
      const ownJobs = new Map(this.#jobs!.map((job) => [this.#records.get(job.id), job]));
      for (const cancel of this.#cancelDueTimers.splice(0)) cancel();
      for (const record of records) {
        this.#warnings.report(record.status);
        this.#warnings.reportDroppedRetry(record.status.name, record.events, this.history.now);
        this.#follow(record, ownJobs.get(record));
      }
      await Promise.all(this.#jobs!.map((job) => this.#repeat(job)));
    } catch {
      // The store logs its outage.
      this.checkWithin(URGENT_CHECK_MS);
    } finally {
      this.#isChecking = false;
    }
  }

  async #completeHistory(): Promise<readonly JobRecord[]> {
    const readAt = this.context.runtime.clock.wall();
    const { records, forgotten } = await this.#read();
    const writes = this.#jobs!.flatMap((job) => {
      const schedule = job.schedule();
      const isForgotten = this.recorder.hasRegistered(job) && forgotten.some(({ id }) => id === job.id);
      if (!schedule?.timeAfter || isForgotten || this.stopped.aborted) return [];
      const events = this.#records.get(job.id)?.events ?? [];
      this.#warnings.compareZones(job, schedule, events);
      return this.recorder.complete(job, schedule, events, readAt);
    });
    for (const job of this.#calledJobs.values()) {
      if (this.stopped.aborted || forgotten.some(({ id }) => id === job.id)) this.#calledJobs.delete(job.id);
      else writes.push(...this.recorder.restore(job, this.#records.get(job.id)?.events ?? [], readAt));
    }
    if (writes.length === 0) return records;
    await Promise.allSettled(writes);
    // A write may have failed, and another instance may have started at the same moment.
    this.checkWithin(URGENT_CHECK_MS);
    return (await this.#read()).records;
  }

  async #read(): ReturnType<JobHistory['read']> {
    const result = await this.history.read(IDLE_CHECK_MS + URGENT_CHECK_MS);
    this.#records = new Map(result.records.flatMap((record) => record.events.map(({ id }) => [id, record])));
    return result;
  }

  /** Arranges a check for the moment at which a run can turn out to be lost or missed. */
  #follow({ events }: JobRecord, job: RegisteredJob | undefined): void {
    const { now } = this.history;
    const latest = events.findLast(announcesNextTime) ?? events[0]!;
    const { nextAt = Infinity, overdueAt = Infinity, catchUpMs, mode } = latest;
    // The time may have become due while the history was read.
    if (latest.note?.kind === 'called' && now < latest.at + START_GRACE_MS + FIRST_CHECK_MS)
      this.checkWithin(FIRST_CHECK_MS);
    // `overdueAt` is a period, a minute and the length of the run after `nextAt`.
    const periodMs = overdueAt - nextAt - OVERDUE_GRACE_MS - (latest.run?.durationMs ?? 0);
    const isFrequent = periodMs < IDLE_CHECK_MS && !catchUpMs && latest.type !== 'scheduled';
    // Without a mark, each watch ends with a read.
    if (!isFrequent || mode === undefined) this.#followRun(events, job);
    if (isFrequent) return;
    const dueAt = nextAt + START_GRACE_MS + allowedCallDelayMs(events);
    const dueInMs = dueAt - now;
    if (dueInMs < -FIRST_CHECK_MS || dueInMs > IDLE_CHECK_MS + URGENT_CHECK_MS || mode === 'interval') return;
    // A tick asks for one check if it starts no run. That may have been this one, which has come too early.
    const hasPassed = dueInMs < START_GRACE_MS;
    const checkUnlessTicked = (): void => {
      if (this.#checkedAt >= dueAt) return;
      if (!job || hasPassed || this.#callsOf(job.id).time < nextAt) this.checkWithin(0);
    };
    this.#cancelDueTimers.push(
      this.context.runtime.timers.start(checkUnlessTicked, dueInMs > 0 ? dueInMs + 10 : FIRST_CHECK_MS),
    );
  }

  #followRun(events: JobEvents, job: RegisteredJob | undefined): void {
    const last = runsOf(events).at(-1);
    if (!last) return;
    const { attempt, scheduledAt: time } = last.run;
    const key = last.run.key || job?.key;
    const isLoop = last.mode === 'called' && time !== undefined;
    if (last.type === 'running' && key)
      return void this.watch(key, attempt || !time || isLoop ? undefined : workName(last.name, time));
    if (!isLoop) return;
    const leftMs = findCallerDeadline(events, time) - this.#checkedAt;
    if (leftMs > 0 && leftMs < Infinity) this.checkWithin(leftMs);
    const mayLackCalls = leftMs < Infinity || findGaps(events, time).length > 0;
    if (mayLackCalls && isBeingCalled(events, time, this.#checkedAt)) this.checkWithin(URGENT_CHECK_MS);
  }

  /** An operator can still ask for a retry. If it waited for an idle check, the next scheduled time could drop it. */
  #followResolved(events: JobEvents, { timeAfter }: JobSchedule): void {
    const { now } = this.history;
    const resolvedAt = events.findLast(({ note }) => note?.kind === 'resolved')!.at;
    const nextTime = timeAfter?.(now) ?? Infinity;
    if (Math.min(now - resolvedAt, nextTime - now) < RECONSIDER_MS) this.checkWithin(URGENT_CHECK_MS);
  }

  async #repeat(job: RegisteredJob): Promise<void> {
    const { runtime, store } = this.context;
    const [record, schedule, calls] = [this.#records.get(job.id), job.schedule(), this.#callsOf(job.id)];
    const incomplete = record?.status.incomplete;
    if (job.mode !== undefined) return;
    if (record?.status.resolved && schedule && job.isActive()) this.#followResolved(record.events, schedule);
    if (!incomplete) return;
    const { retry: reason } = incomplete;
    // At any moment, an operator may ask for another attempt, or the application may start the job.
    if (reason || job.isActive()) this.checkWithin(URGENT_CHECK_MS);
    if (!reason || !schedule?.timeAfter || !job.isActive()) return;
    if (calls.open > 0 || runtime.clock.monotonic() < calls.pausedUntil) return;
    const time = incomplete.scheduledAt.getTime();
    const nextTime = schedule.timeAfter(time);
    if (reason === 'catchUp' && this.history.now >= Math.min(nextTime, time + (job.catchUpMs ?? -Infinity))) return;
    if ((job.key && (await store.inspect?.(job.key))?.locked) || this.stopped.aborted) return;
    // Another decorator may keep the tick from the method, and must not be called every few seconds.
    calls.pausedUntil = runtime.clock.monotonic() + IDLE_CHECK_MS;
    job.fire({
      time,
      nextTime,
      schedule,
      repeat: { reason, afterToken: findDecidingRun(record.events, time)?.run.token ?? 0 },
    });
  }
}
