import { toUnavailableError } from '../common/errors.js';
import { waitAtMost } from '../common/promises.js';
import { podName } from '../stores/support/owner.js';
import { asRepeatSeesIt, findRunsWithOtherKeys, withoutOtherKeys } from './changing-keys.js';
import { holderOf, markName } from './job-identity.js';
import { describeBrokenRetryRule, describeCompletion, describeHandover } from './job-messages.js';
import type { JobMonitor, MonitorContext } from './job-monitor.js';
import { hasEarlierWork, isHeldBack, mayStart } from './job-planner.js';
import { START_GRACE_MS, type TimeEntry } from './job-record.js';
import {
  ended,
  handedOver,
  isFrequent,
  nextExecution,
  reached,
  started,
  succeeded,
  withEntry,
  type ScheduledJob,
  type Transition,
} from './job-transitions.js';
import {
  currentTick,
  type Job,
  type JobCallback,
  type JobLock,
  type Repeat,
  type RunOutcome,
  type Tick,
  type TickScope,
} from './job.js';
import { executionOf, type CallingJobs } from './kinds/calling-jobs.js';
import { CALLER_LEASE_MS } from './kinds/job-kind.js';
import type { OverlappingRuns } from './overlapping-runs.js';
import type { RecordedRun } from './storage/job-events.js';
import { LONGEST_REQUEST_MS, toEvent } from './storage/job-history.js';

/** The pauses before `catchUp` repeats an error. A few executions outlast the restart of a database. */
const FIRST_RETRY_MS = 5000;
const RETRY_FACTOR = 4;
const LONGEST_RETRY_MS = 3_600_000;

export interface RunnerContext extends MonitorContext {
  readonly monitor: JobMonitor;
  readonly callers: CallingJobs;
  readonly overlappingRuns: OverlappingRuns;
  warnOfSharedState(name: string, key: string, otherKey: string): void;
}

/** Whether an execution also starts if its time has marks, which a failed run leaves too. */
export function ignoresMarks(repeat: Repeat | undefined): boolean {
  return repeat?.reason === 'requested' || repeat?.reason === 'test' || repeat?.hasFailed === true;
}

/** One execution of a job under its lock: asks the record, calls the method, and records the outcome. */
export class JobRunner {
  hasStarted = false;
  /** Whether a pause has kept the method from starting. */
  isPaused = false;
  /** The tick with which a decorator can call the method again. */
  retryTick: Tick;
  readonly #own: ScheduledJob;
  /** Undefined for a call of a calling job, which has one entry for all its calls. */
  #entry: TimeEntry | undefined;

  /** @param once the name of the work, if the method gives it one */
  constructor(
    private readonly jobs: RunnerContext,
    private readonly job: Job,
    private readonly tick: Tick,
    private readonly once: string | undefined,
    private readonly scope: TickScope | undefined,
  ) {
    this.#own = { job, schedule: tick.schedule };
    this.retryTick = tick;
  }

  /**
   * @param marks say that the scheduled time is done
   * @throws LockUnavailableError if the start of a repeated run is not stored, because it would be repeated again,
   * or if an outage has begun before the start of a run without `catchUp` is stored
   */
  async run(lock: JobLock, callback: JobCallback, marks: readonly string[]): Promise<RunOutcome> {
    const { context, ownJobs, monitor, overlappingRuns, stopped } = this.jobs;
    const { job } = this;
    overlappingRuns.ended(job.name, lock.key);
    if (job.kind !== 'called' && !(await this.#claim(lock))) return { result: 'declined' };
    const { tokens } = ownJobs.activityOf(job);
    const handOver = (): void => this.#handOver();
    tokens.add(lock.fencingToken);
    try {
      const run = await this.#recordStart(lock, marks);
      const start = context.runtime.clock.monotonic();
      if (stopped.aborted) handOver();
      stopped.addEventListener('abort', handOver);
      const outcome = await this.#callMethod(lock, callback);
      stopped.removeEventListener('abort', handOver);
      await this.#recordEnd(lock, marks, outcome, {
        ...run,
        durationMs: Math.round(context.runtime.clock.monotonic() - start),
      });
      return outcome;
    } finally {
      tokens.delete(lock.fencingToken);
      if (job.kind !== 'called') monitor.changed(job);
    }
  }

  get #isFromMonitor(): boolean {
    return this.tick.repeat?.reason === 'catchUp' || this.tick.repeat?.reason === 'requested';
  }

  #declineForPause(): false {
    this.isPaused = true;
    if (this.scope) this.scope.isPaused = true;
    return false;
  }

  async #readRecord(time: number): Promise<void> {
    const { context, history, records, inspector } = this.jobs;
    const known = [records.of(this.job)];
    if (this.#isFromMonitor) return void (await inspector.inspect(known));
    if (history.isPaused) return;
    // The key has just changed for the first time, so the records of the earlier keys still have what the job owes.
    if (this.job.hasChangingKey && known[0]!.record.schedules.length === 0)
      return waitAtMost(context.runtime, LONGEST_REQUEST_MS, inspector.inspect());
    // Before a late start, an earlier release can have had an execution, which only the history shows.
    const isLate = history.now > time + START_GRACE_MS;
    await waitAtMost(context.runtime, LONGEST_REQUEST_MS, isLate ? records.load(known) : records.read(known));
  }

  /** Records the time as one that `catchUp` runs later, if it has to run an earlier one first. */
  #joinsBacklog(time: number): boolean {
    const { history, records, monitor } = this.jobs;
    const { job } = this;
    if (!job.catchUpRules?.isForAllTimes || this.tick.isSimulated) return false;
    const record = records.change(job, (current, now) => reached(current, this.#own, time - 1, now));
    if (!hasEarlierWork(record, time, history.now)) return false;
    if (this.scope) this.scope.waitsForEarlierTime = true;
    void this.#update((current, now) => reached(current, this.#own, time, now)).then(() => monitor.changed(job));
    return true;
  }

  /** Returns false if the record allows no execution. */
  async #claim({ fencingToken: token, key }: JobLock): Promise<boolean> {
    const { history, records } = this.jobs;
    const { job } = this;
    const { time = history.now, repeat } = this.tick;
    await this.#readRecord(time);
    // A decorator only continues a run, which a pause lets finish.
    if (repeat?.reason !== 'decorator') {
      if (isHeldBack(records.of(job).record, time)) return this.#declineForPause();
      if (this.#joinsBacklog(time)) return false;
    }
    const [{ record: shared }, { now }] = [records.of(job), history];
    const [otherRun] = repeat ? [] : findRunsWithOtherKeys(shared, time, key);
    if (otherRun) this.jobs.warnOfSharedState(job.name, key, otherRun.key!);
    const record = repeat ? asRepeatSeesIt(shared, time, key) : withoutOtherKeys(shared, time, key);
    if (!mayStart(record, { ...this.tick, time }, job.options?.onBusy === 'rerun', now)) return false;
    const holder = holderOf({ pod: podName(), pid: process.pid });
    const entry = (this.#entry = nextExecution(record, this.#own, { time, token, key, holder }, now));
    records.change(job, (current) => started(current, this.#own, entry, now));
    return true;
  }

  async #recordStart(lock: JobLock, marks: readonly string[]): Promise<RecordedRun> {
    const { context, history, records, monitor } = this.jobs;
    const { job } = this;
    const { time, repeat } = this.tick;
    const entry = this.#entry;
    const isCounted = entry !== undefined && marks.length > 0 && (repeat !== undefined || job.catchUpMs !== undefined);
    const run: RecordedRun = {
      token: lock.fencingToken,
      key: lock.key,
      pod: podName(),
      pid: process.pid,
      startedAt: context.runtime.clock.wall(),
      scheduledAt: time,
      attempt: isCounted ? entry.executions : undefined,
    };
    let isRecorded = false;
    const write = async (): Promise<void> => {
      const [isHeld] = await Promise.all([
        // The release f16ca6f counts executions by these marks.
        !isCounted || lock.addMark(`attempt ${entry.executions - entry.handovers} of ${markName(job.id, entry.time)}`),
        entry && records.save(job),
        history.append(job.name, 'running', toEvent(this.#own, run.startedAt, run)),
      ]);
      if (!isHeld) throw toUnavailableError(lock.key, 'the lock was lost before the attempt was counted');
      isRecorded = true;
    };
    try {
      if (this.#isFromMonitor) await write();
      else if (entry) await waitAtMost(context.runtime, LONGEST_REQUEST_MS, history.inBackground(write));
      else void history.inBackground(write);
      // In an outage, the run would lose its lock without a trace, and another instance would start it a second time.
      const mustRunOnce = entry !== undefined && marks.length > 0 && job.catchUpMs === undefined;
      if (mustRunOnce && !isRecorded && !history.isPaused) await lock.renew();
      if (lock.loss) throw lock.loss;
    } catch (error) {
      // The method was not called, so the job has not used an execution.
      if (entry) void this.#update((record, now) => ended(record, handedOver(entry), 'lost', now));
      throw error;
    }
    if (entry) monitor.changed(job);
    return run;
  }

  async #callMethod(lock: JobLock, callback: JobCallback): Promise<RunOutcome> {
    const { callers, stopped } = this.jobs;
    const { job, tick, scope } = this;
    this.hasStarted = true;
    if (scope) scope.hasWorked = true;
    if (job.kind === 'called') callers.working(this.#own, tick.time, scope!);
    const inner: TickScope = { tick, calls: new Map(), isInRun: true, isRepeatable: job.kind === 'cron' };
    const [settled] = await Promise.allSettled([
      job.options?.oncePerTick === false ? callback(lock) : currentTick.run(inner, callback, lock),
    ]);
    // A shutdown may have closed what the job needs.
    const isInterrupted =
      lock.loss !== undefined || (settled.status === 'rejected' && stopped.aborted && !lock.isReleased);
    if (isInterrupted) return { result: stopped.aborted ? 'handed over' : 'lost', settled };
    return { result: settled.status === 'fulfilled' ? 'done' : 'failed', settled };
  }

  /** Recorded when the shutdown begins, because the process ends without another write if the method does not stop. */
  #handOver(): void {
    if (!this.#entry || !this.job.catchUpMs) return;
    const entry = (this.#entry = handedOver(this.#entry));
    void this.#update((record, now) => withEntry(record, entry, now));
  }

  async #recordEnd(
    lock: JobLock,
    marks: readonly string[],
    { result, settled }: RunOutcome,
    run: RecordedRun,
  ): Promise<void> {
    const { context, history, records, callers } = this.jobs;
    const { job } = this;
    const { time = 0, repeat } = this.tick;
    const type = result === 'done' || result === 'failed' ? result : 'lost';
    // The message can contain data of customers.
    const error =
      settled?.status === 'rejected' ? (settled.reason as object | undefined)?.constructor?.name : undefined;
    const end = { ...run, error, transferred: lock.isTransferred || undefined };
    const event = toEvent(this.#own, run.startedAt + run.durationMs!, end);
    records.remember(job, { ...event, type, name: job.name });
    const retryAt =
      settled?.status === 'rejected' && type === 'failed' ? this.#findRetryTime(settled.reason) : undefined;
    // A failed call is marked, unless the method names its work itself.
    const mark = type === 'failed' ? this.once : (this.once ?? marks[0]);
    const written = Promise.all([
      history.record(job.name, type, event),
      this.#entry
        ? this.#endEntry(type === 'failed' ? { ...this.#entry, retryAt } : this.#entry, type, run.durationMs!)
        : callers.ended(
            this.#own,
            this.scope!,
            { state: type, token: run.token, key: run.key, mark, retryAt },
            result === 'handed over',
          ),
    ]);
    // A free key without an end looks like a crash. But the mark of a success is more urgent, and shows the end too.
    if (type !== 'done' || marks.length === 0 || ignoresMarks(repeat))
      await waitAtMost(context.runtime, LONGEST_REQUEST_MS, written);
    // A warning, so that it appears beside the one about this run. A frequent job can have hundreds of them.
    const level = isFrequent(time, this.tick.nextTime) && repeat?.reason === 'catchUp' ? 'debug' : 'warn';
    if (type === 'done' && this.#isFromMonitor) context.log[level](describeCompletion(job.name, time));
    if (result === 'handed over' && job.catchUpMs) context.log.warn(describeHandover(job.name, time));
    const hasFailed = type === 'failed' || ignoresMarks(repeat);
    this.retryTick = { ...this.tick, repeat: { reason: 'decorator', afterToken: run.token, hasFailed } };
    if (type === 'lost' || marks.length === 0) return;
    if (ignoresMarks(repeat)) await Promise.allSettled(marks.map((each) => lock.addMark(each)));
    // Otherwise, each instance would repeat a failing job.
    if (type !== 'failed') return;
    // The last mark of such a call counts only for this execution of its job.
    const isRepeatedCall = job.kind === 'called' && retryAt !== undefined;
    await (isRepeatedCall ? lock.addMark(marks.at(-1)!) : lock.complete()).catch(() => undefined);
  }

  /** Returns undefined if the error is final. */
  #findRetryTime(error: unknown): number | undefined {
    const { context, history } = this.jobs;
    const { name, catchUpRules } = this.job;
    try {
      const answer = catchUpRules?.retriesError?.(error) ?? false;
      if (typeof answer !== 'boolean') throw new TypeError('It must return true or false, and not a promise.');
      if (!answer) return undefined;
    } catch (failure) {
      context.log.error(describeBrokenRetryRule(name, failure));
      return undefined;
    }
    const executions = this.#entry ? this.#entry.executions - this.#entry.handovers : executionOf(this.scope!.tick);
    return history.now + Math.min(FIRST_RETRY_MS * RETRY_FACTOR ** (executions - 1), LONGEST_RETRY_MS);
  }

  #endEntry(entry: TimeEntry, state: 'done' | 'failed' | 'lost', durationMs: number): Promise<void> {
    const { history, monitor } = this.jobs;
    const decoratorEnded = state === 'failed' && this.job.isWrapped ? this.scope?.ended : undefined;
    const end: Transition = (record, now) => ended(record, entry, state, now);
    if (state === 'done')
      return this.#update((record, now) => succeeded(end(record, now), this.tick.schedule, durationMs, now));
    if (!decoratorEnded) return this.#update(end);
    // A failure is final only when the decorator has given up. Its next execution has a higher token, and replaces both.
    const pending = { ...entry, aliveUntil: history.now + CALLER_LEASE_MS };
    const written = this.#update((record, now) => ended(record, pending, state, now));
    void decoratorEnded.then(() => this.#update(end)).then(() => monitor.changed(this.job));
    return written;
  }

  /** The record was read before the start, so this takes one request. */
  #update(transition: Transition): Promise<void> {
    const { history, records } = this.jobs;
    records.change(this.job, transition);
    return history.inBackground(() => records.save(this.job));
  }
}
