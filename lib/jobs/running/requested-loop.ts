import { LockShutdownError } from '../../common/errors.js';
import type { HeldLock } from '../../locks/holding/held-lock.js';
import { runWithLock } from '../../locks/lock-call.js';
import { toLockSettings, type LockSettings } from '../../locks/lock.options.js';
import { podName } from '../../stores/support/owner.js';
import { holderOf, markName } from '../job-identity.js';
import type { CallOutcome, CodeOutcome, TimedTick } from '../job.js';
import type { OwnJob } from '../own-jobs.js';
import { recordIdOf } from '../record/job-record.js';
import { succeeded } from '../record/job-transitions.js';
import { findRequest, findRunningTimes, findStartableRequests, requestStarted } from '../record/requested-runs.js';
import { isScheduledTime } from '../record/schedule-states.js';
import type { EndState } from '../record/time-entry.js';
import type { RecordedRun } from '../storage/job-events.js';
import { toEvent } from '../storage/job-history.js';
import { LoopCalls, type LoopCall } from './loop-calls.js';
import { endRequest, endRequestedRun } from './request-steps.js';
import {
  markIdOf,
  type Ending,
  type JobInvocation,
  type RunContext,
  type RunMarks,
  type RunSteps,
  type Started,
} from './run-steps.js';

/**
 * The run of a loop that an operator has asked for. Only one instance makes it, under a lock of its own. So the record
 * keeps it as it keeps the request for a method, and its calls need no marks of the scheduled time.
 */
export class RequestedLoop {
  readonly calls = new LoopCalls();
  /** Each one resolves when a call is over. */
  readonly #openCalls = new Set<Promise<void>>();
  #lock: HeldLock | undefined;

  constructor(
    private readonly jobs: RunContext,
    readonly own: OwnJob,
    readonly tick: TimedTick,
  ) {}

  /** Set once the run is reported as interrupted, so that it must start no further call. */
  get loss(): Error | undefined {
    return this.#lock?.loss;
  }

  /** Never rejects. If the request has not started, the monitor tries again. */
  async run(): Promise<void> {
    const { context, ownJobs, monitor } = this.jobs;
    const { job } = this.own;
    // The other defaults of the application, such as `maxHold`, are meant for its own keys.
    const settings: LockSettings = {
      ...toLockSettings(undefined),
      ttlMs: context.defaults.ttlMs,
      isScheduledRun: true,
    };
    const key = `job ${recordIdOf(job)} by hand`;
    await runWithLock(context.locks, [key], settings, (lock) => this.#runUnder(lock as HeldLock)).catch(
      () => undefined,
    );
    ownJobs.activityOf(job).pausedUntil = 0;
    monitor.check(job);
  }

  /** Must be called before each call. Returns the function to call with its result. */
  beginCall(key: string, call: LoopCall): (state: EndState) => void {
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#openCalls.add(promise);
    return (state) => {
      this.calls.ended(key, call, state);
      this.#openCalls.delete(promise);
      resolve();
    };
  }

  /** @throws LockUnavailableError if the start is not stored */
  async #runUnder(lock: HeldLock): Promise<void> {
    const { history, records } = this.jobs;
    const { job, schedule } = this.own;
    const { time, repeat } = this.tick;
    this.#lock = lock;
    await this.jobs.inspector.inspect([records.of(job)]);
    const { record } = records.of(job);
    const waiting = findStartableRequests(record).find(({ requestedAt }) => requestedAt === repeat!.requestedAt);
    if (!waiting || findRunningTimes(record).length > 0 || lock.loss) return;
    if (!isScheduledTime(record, schedule, time))
      return history.awaitWrite(endRequest(this.jobs, this.own, waiting, 'unscheduled'));

    const execution = {
      time,
      token: lock.fencingToken,
      key: lock.key,
      holder: holderOf({ pod: podName(), pid: process.pid }),
    };
    const started = records.change(job, (current, now) => requestStarted(current, waiting, execution, now));
    const request = findRequest(started, time)!;
    await records.save(job);
    const state = await this.#fire();
    if (state === 'done') records.change(job, (current, now) => succeeded(current, schedule, now - request.at, now));
    // The key is free only afterwards, because a request that runs without its lock counts as lost.
    await history.awaitWrite(endRequestedRun(this.jobs, this.own, request, state));
  }

  async #fire(): Promise<EndState> {
    const outcome = (await this.own.trigger.fire(this.tick)) as CodeOutcome | undefined;
    // The code can have started calls that it does not await.
    while (this.#openCalls.size > 0) await Promise.all(this.#openCalls);
    // With `waitForCompletion`, the scheduler calls no code while an earlier tick is open.
    if (!outcome || this.loss || this.calls.hasProblem('lost')) return 'lost';
    if (outcome.status === 'rejected' && this.jobs.stopped.aborted) return 'lost';
    return outcome.status === 'rejected' || this.calls.hasProblem('failed') ? 'failed' : 'done';
  }
}

/** The steps of one call of a loop that an operator has asked for. The history has each call, and the record only the loop. */
export class RequestedCallSteps implements RunSteps {
  readonly #work: LoopCall;
  readonly #report: (state: EndState) => void;
  #state: EndState | undefined;

  constructor(
    private readonly jobs: RunContext,
    private readonly call: JobInvocation,
    private readonly loop: RequestedLoop,
  ) {
    this.#work = loop.calls.identify(markIdOf(call) + call.keys[0], call.args);
    this.#report = loop.beginCall(call.keys[0], this.#work);
  }

  /** No other run has this name, so the marks of the regular run don't skip the call. */
  nameMarks(time: number): RunMarks {
    const { requestedAt } = this.loop.tick.repeat!;
    const name = `${markName(markIdOf(this.call), time)} after ${requestedAt}, call ${this.#work.count}`;
    return { names: [name], rememberForMs: 0 };
  }

  /** No other instance makes this call, so each holder of its key does other work. */
  async isBehindItself(): Promise<boolean> {
    return false;
  }

  async start(lock: HeldLock, run: RecordedRun): Promise<Started> {
    const { history, workingTicks, stopped } = this.jobs;
    const { job, tick, scope } = this.call;
    const loss = this.loop.loss ?? lock.loss;
    if (loss) throw loss;
    // A shutdown waits for the lock of the loop, so it lets the further calls start.
    if (!stopped.aborted) workingTicks.add(scope!);
    const recorded = { ...run, nextTime: tick.nextTime };
    void history.record(job.name, 'running', toEvent({ ...this.loop.own, job }, run.startedAt, recorded));
    return { run: recorded, attempt: 1 };
  }

  async end({ state }: Ending): Promise<void> {
    this.#state = state;
  }

  /** Only the loop itself can try the call again, and no mark must keep it from that. */
  async markFailure(): Promise<void> {}

  finish(outcome: CallOutcome): void {
    if (outcome.type === 'threw' || outcome.type === 'refused') this.loop.calls.threw(this.#work);
    if (outcome.type === 'refused') this.#report(outcome.error instanceof LockShutdownError ? 'lost' : 'failed');
    // A call is skipped if the work that it names with `once` is done.
    else this.#report(this.#state ?? 'done');
  }
}
