import { waitAtMost } from '../../common/promises.js';
import { toVariant } from '../job-identity.js';
import { describeInterruptedCaller, describeOmittedCall } from '../job-messages.js';
import type { JobMonitor, MonitorContext } from '../job-monitor.js';
import { hasEarlierWork, isHeldBack } from '../job-planner.js';
import {
  findTime,
  FURTHER_CALLS,
  isFinalFailure,
  isInPause,
  recordIdOf,
  type JobRecord,
  type TimeEntry,
} from '../job-record.js';
import {
  ended,
  handedOver,
  newEntry,
  reached,
  started,
  succeeded,
  withEntry,
  type ScheduledJob,
  type Transition,
} from '../job-transitions.js';
import { QUIET_MS } from '../job-warnings.js';
import type { Job, Tick, TickScope } from '../job.js';
import type { SkippedCall, SkippedCalls } from '../skipped-calls.js';
import { LONGEST_REQUEST_MS } from '../storage/job-history.js';
import { ifShort } from '../storage/record-format.js';
import { CALLER_LEASE_MS } from './job-kind.js';

const HEARTBEAT_MS = CALLER_LEASE_MS / 3;
/** A job that takes longer until its first call runs records that it has started. Otherwise its time would count as missed. */
const PREPARATION_MS = 1000;

interface CallersContext extends MonitorContext {
  readonly monitor: JobMonitor;
  readonly skippedCalls: SkippedCalls;
}

type CallResult = Pick<TimeEntry, 'state' | 'token' | 'key' | 'mark' | 'retryAt'>;

/** The calls of one method that a job makes on this instance for one tick. */
interface Loop {
  readonly own: ScheduledJob;
  readonly time: number;
  /** From 1. All instances that make the same execution share it. */
  readonly execution: number;
  /** Whether `catchUp` has started the job for this method. */
  readonly isRepeated: boolean;
  /** Whether its calls run. Decided at the first one, so that a pause lets the loop finish. */
  admission?: Promise<boolean>;
  /** It is paused, or waits for an earlier time, so it records nothing. */
  isDeclined?: true;
  /** With `catchUp`: each resolves when it is known whether another instance has completed a skipped call. */
  readonly skips: Promise<void>[];
  isHandedOver?: true;
  /** How long after the scheduled time the first call came. Undefined until then. */
  delayMs?: number;
  hasWorked?: true;
  hasSucceeded?: true;
  hasSkipped?: true;
  hasEnded?: true;
  /** Whether the history says that the work of `once` was done already. */
  hasNoted?: true;
  readonly failedKeys: Set<string | undefined>;
  cancelHeartbeat?: () => void;
}

/** Returns which execution of a calling job this tick is. */
export function executionOf({ repeat }: Tick): number {
  return repeat?.reason === 'catchUp' ? repeat.afterToken + 1 : 1;
}

/**
 * Follows the jobs without a lock that call methods with `oncePerTick`. The record has one entry for the calling job, and
 * one for each call that is not completed.
 */
export class CallingJobs {
  /** For each tick, by the id of the record. */
  readonly #loops = new WeakMap<TickScope, Map<string, Loop>>();
  /** By the id of the record: the last scheduled time whose keys were logged. */
  readonly #logged = new Map<string, number>();
  readonly #updates = new Set<Promise<void>>();

  constructor(private readonly jobs: CallersContext) {}

  /** Must be called when the scheduler has started the code of a cron job. */
  ticked(scope: TickScope): void {
    const { time, caller, isFalseStart, repeat } = scope.tick;
    if (time === undefined || caller === undefined || isFalseStart || !scope.ended) return;
    const variant = toVariant(caller);
    for (const own of this.jobs.ownJobs.all) {
      const isDue = !repeat || repeat.recordId === recordIdOf(own.job);
      if (own.job.kind === 'called' && own.job.variant === variant && isDue)
        this.#loopOf({ job: own.job, schedule: scope.tick.schedule }, time, scope);
    }
  }

  /** Whether a method runs when `catchUp` repeats its calling job. Outside of its own window, its marks may be gone. */
  takesPart(job: Job, { time, repeat }: Tick): boolean {
    return repeat!.recordId === recordIdOf(job) || this.jobs.history.now < time! + (job.catchUpMs ?? -Infinity);
  }

  /** Must be called before each call. Returns false if the job is paused, or has to run an earlier time first. */
  admits(own: ScheduledJob, time: number, scope: TickScope): Promise<boolean> {
    const loop = this.called(own, time, scope);
    return (loop.admission ??= this.#admit(loop, scope));
  }

  /** Resolves when the records have the ends of all loops that have returned. */
  async settled(): Promise<void> {
    await Promise.resolve();
    await Promise.all(this.#updates);
  }

  called(own: ScheduledJob, time: number, scope: TickScope): Loop {
    const loop = this.#loopOf(own, time, scope);
    loop.delayMs ??= this.jobs.context.runtime.clock.wall() - time;
    return loop;
  }

  /** Makes a shutdown wait for the calling job, which holds no lock between its calls. */
  working(own: ScheduledJob, time: number | undefined, scope: TickScope): void {
    const { context, history } = this.jobs;
    const loop = this.called(own, time ?? history.now, scope);
    if (loop.hasWorked) return;
    loop.hasWorked = true;
    this.#beat(loop);
    if (!scope.ended) return;
    const { delayMs = 0 } = loop;
    let end: (kind: 'finished' | 'interrupted') => void;
    const noted = new Promise<'finished' | 'interrupted'>((resolve) => (end = resolve)).then((kind) => {
      if (kind === 'interrupted') {
        // Its entry expires, unless another instance renews or completes it.
        loop.cancelHeartbeat?.();
        void this.#handOver(loop);
        context.log.warn(describeInterruptedCaller(own.job.name, loop.time));
      }
      return history.note(own, { kind, scheduledAt: loop.time, delayMs });
    });
    void scope.ended.then(() => end('finished'));
    context.shutdown.waitFor(noted, undefined, () => end('interrupted'));
  }

  /** Must be called at the end of each call that has run on this instance. Never rejects. */
  async ended(own: ScheduledJob, scope: TickScope, call: CallResult, isHandedOver: boolean): Promise<void> {
    const loop = this.#loops.get(scope)!.get(recordIdOf(own.job))!;
    if (isHandedOver) await this.#handOver(loop);
    if (call.state !== 'done') loop.failedKeys.add(call.key);
    else this.#succeed(loop);
    // A decorator can repeat a call that has failed.
    if (call.state !== 'done' || loop.failedKeys.delete(call.key)) await this.#recordCall(loop, call);
  }

  /** @param isNamed whether the method names its work with `once`, so that no instance may have to run it */
  foundDone(own: ScheduledJob, time: number, scope: TickScope, isNamed: boolean): void {
    const loop = this.called(own, time, scope);
    if (!isNamed || loop.hasNoted) return;
    loop.hasNoted = true;
    this.#succeed(loop);
    void this.jobs.history.note(own, { kind: 'unneeded', scheduledAt: time });
  }

  /** Reports the call if its key becomes free without its mark. */
  skipped(own: ScheduledJob, time: number, scope: TickScope, call: SkippedCall | undefined): void {
    const loop = this.called(own, time, scope);
    if (loop.hasEnded && !loop.hasSkipped) this.#recordMiss(loop);
    loop.hasSkipped = true;
    if (!call) return;
    const [[key], mark] = [call.keys, ifShort(call.mark)];
    const onMissing = async (isHeld: boolean): Promise<void> => {
      if (!isHeld) this.#warn(loop, key);
      const noted = this.jobs.history.note(own, { kind: 'omitted', scheduledAt: time, mark }, key);
      await Promise.all([noted, this.#recordCall(loop, { state: 'missed', token: 0, key, mark })]);
    };
    const settled = this.jobs.skippedCalls.follow({ ...call, onMissing });
    if (own.job.catchUpMs) loop.skips.push(settled);
  }

  async #admit(loop: Loop, scope: TickScope): Promise<boolean> {
    const { context, history, records } = this.jobs;
    const { own, time } = loop;
    const isOnTime = !scope.tick.repeat && !scope.tick.isSimulated;
    const read = history.inBackground(() => records.read([records.of(own.job)]));
    await waitAtMost(context.runtime, LONGEST_REQUEST_MS, read);
    const { record } = records.of(own.job);
    // Another instance can have begun the loop before the pause.
    scope.isPaused = isOnTime ? isInPause(record, time) : isHeldBack(record, time);
    const mustWait = isOnTime && !scope.isPaused && this.#hasEarlierLoop(loop);
    scope.waitsForEarlierTime = mustWait;
    if (mustWait) void this.#update(loop, (current, now) => reached(current, own, time, now));
    if (!scope.isPaused && !mustWait) return true;
    loop.isDeclined = true;
    return false;
  }

  /** The record has room for only a few unsettled times, so with `times: 'all'`, each one waits for the earlier ones. */
  #hasEarlierLoop({ own, time }: Loop): boolean {
    const { history, records } = this.jobs;
    if (!own.job.catchUpRules?.isForAllTimes) return false;
    const record = records.change(own.job, (current, now) => reached(current, own, time - 1, now));
    const isRunning = record.times.some((entry) => entry.time < time && entry.state === 'running');
    return isRunning || hasEarlierWork(record, time, history.now);
  }

  #loopOf(own: ScheduledJob, time: number, scope: TickScope): Loop {
    const loops = this.#loops.get(scope) ?? new Map<string, Loop>();
    const found = loops.get(recordIdOf(own.job));
    if (found) return found;
    const isRepeated = scope.tick.repeat?.recordId === recordIdOf(own.job);
    const loop: Loop = { own, time, execution: executionOf(scope.tick), isRepeated, failedKeys: new Set(), skips: [] };
    this.#loops.set(scope, loops.set(recordIdOf(own.job), loop));
    loop.cancelHeartbeat = this.jobs.context.runtime.timers.start(() => this.#beat(loop), PREPARATION_MS);
    // The execution also counts if the job fails before its first call.
    if (isRepeated) this.#beat(loop);
    // The scheduled code returns its promise only after a call that it makes at once.
    void Promise.resolve()
      .then(() => scope.ended)
      .then(async () => {
        // Once the time is settled, `catchUp` can't repeat a call whose instance turns out to have crashed.
        if (loop.skips.length > 0) await Promise.all(loop.skips);
        this.#end(loop, scope.ended !== undefined);
      });
    return loop;
  }

  /** Shows that the calling job still runs, unless another instance has just done that. */
  #beat(loop: Loop): void {
    const { context, history } = this.jobs;
    loop.cancelHeartbeat?.();
    if (loop.hasEnded) return void this.#complete(loop);
    loop.cancelHeartbeat = context.runtime.timers.start(() => this.#beat(loop), HEARTBEAT_MS);
    if (loop.hasWorked) void history.note(loop.own, { kind: 'heartbeat', scheduledAt: loop.time });
    void this.#update(loop, (record, now) => {
      const entry = toRunningEntry(record, loop, now);
      const { executions = 0, aliveUntil = 0 } = findTime(record, loop.time) ?? {};
      const isRecent = executions >= entry.executions && aliveUntil > entry.aliveUntil! - HEARTBEAT_MS / 2;
      return isDone(record, loop) || isRecent || loop.time < record.settledBefore
        ? record
        : started(record, loop.own, entry, now);
    });
  }

  /**
   * A job that has made no call, or has only skipped keys, completes nothing.
   * @param isKnown false if the job has returned no promise, so that its calls can still follow
   */
  #end(loop: Loop, isKnown: boolean): void {
    loop.cancelHeartbeat?.();
    loop.hasEnded = true;
    if (loop.hasWorked || (isKnown && loop.delayMs !== undefined && !loop.hasSkipped)) void this.#complete(loop);
    else if (loop.hasSkipped) this.#recordMiss(loop);
  }

  /** Only a call reveals the schedule of the method, so the record may not know this time. Any run replaces the entry. */
  #recordMiss(loop: Loop): void {
    const { own, time } = loop;
    void this.#update(loop, (record, now) =>
      findTime(record, time) ? record : started(record, own, newEntry(record, own, time, now), now),
    );
  }

  #succeed(loop: Loop): void {
    const isFirst = !loop.hasSucceeded;
    loop.hasSucceeded = true;
    if (isFirst && loop.hasEnded) void this.#complete(loop);
  }

  #complete(loop: Loop): Promise<void> {
    const { own, time } = loop;
    return this.#update(loop, (record, now) => {
      const entry = toRunningEntry(record, loop, now);
      const next = isDone(record, loop)
        ? record
        : ended(
            started(record, own, entry, now),
            { ...entry, executions: loop.execution, token: loop.execution - 1, aliveUntil: undefined },
            'done',
            now,
          );
      const isNews = loop.hasSucceeded && (next.success?.at ?? 0) < time;
      return isNews ? succeeded(next, own.schedule, Math.max(0, now - time), now) : next;
    });
  }

  async #recordCall(loop: Loop, { key, mark, ...call }: CallResult): Promise<void> {
    const { own, time } = loop;
    const { times } = this.jobs.records.of(own.job).record;
    const further = times.find((entry) => entry.time === time && entry.key === FURTHER_CALLS);
    // Thousands of calls can fail for the same reason. But a final failure must outlast the next execution.
    if (further && (isFinalFailure(further) || !isFinalFailure(call))) return;
    const names = further ? { key: FURTHER_CALLS } : { key: ifShort(key), mark: ifShort(key) && ifShort(mark) };
    const fields = { ...call, ...names, executions: loop.execution, isCall: true };
    await this.#update(loop, (record, now) =>
      withEntry(record, { ...newEntry(record, own, time, now), ...fields }, now),
    );
  }

  /** A shutdown has interrupted the job, so its execution does not count. */
  async #handOver(loop: Loop): Promise<void> {
    if (loop.isHandedOver || !loop.own.job.catchUpMs) return;
    loop.isHandedOver = true;
    await this.#update(loop, (record, now) => {
      const entry = findTime(record, loop.time);
      return entry && entry.handovers < entry.executions ? withEntry(record, handedOver(entry), now) : record;
    });
  }

  async #update({ own: { job }, time, isDeclined }: Loop, transition: Transition): Promise<void> {
    if (isDeclined) return;
    const { history, records, monitor } = this.jobs;
    const unlessPaused: Transition = (record, now) => (isInPause(record, time) ? record : transition(record, now));
    const update = history.inBackground(() => records.update(job, unlessPaused));
    this.#updates.add(update);
    await update;
    this.#updates.delete(update);
    monitor.changed(job);
  }

  #warn({ own: { job }, time }: Loop, key: string): void {
    const last = this.#logged.get(recordIdOf(job)) ?? -Infinity;
    if (time !== last && time - last < QUIET_MS) return;
    this.#logged.set(recordIdOf(job), time);
    this.jobs.context.log.warn(describeOmittedCall(job, key, time));
  }
}

function isDone(record: JobRecord, { time, execution }: Loop): boolean {
  const entry = findTime(record, time);
  return entry?.state === 'done' && entry.executions >= execution;
}

/** The token makes the entry replace those of earlier executions. */
function toRunningEntry(
  record: JobRecord,
  { own, time, execution, hasWorked, isRepeated }: Loop,
  now: number,
): TimeEntry {
  const { handovers = 0, backlog } = findTime(record, time) ?? {};
  return {
    ...newEntry(record, own, time, now),
    ...(backlog !== undefined && { backlog }),
    state: 'running',
    executions: hasWorked || isRepeated ? execution : 0,
    handovers,
    token: hasWorked || isRepeated ? execution - 1 : 0,
    aliveUntil: now + CALLER_LEASE_MS,
  };
}
