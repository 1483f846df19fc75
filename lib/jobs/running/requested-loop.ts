import type { HeldLock } from '../../locks/holding/held-lock.js';
import { runWithLock } from '../../locks/lock-call.js';
import { toLockSettings, type LockSettings } from '../../locks/lock.options.js';
import { podName } from '../../stores/support/owner.js';
import { holderOf } from '../job-identity.js';
import type { CodeOutcome, TimedTick } from '../job.js';
import type { OwnJob } from '../own-jobs.js';
import { withGivenUpRuns } from '../planning/given-up-runs.js';
import { recordIdOf, type RequestedRun } from '../record/job-record.js';
import { succeeded } from '../record/job-transitions.js';
import { withTidyOutcomes } from '../record/outcome-transitions.js';
import {
  findRequest,
  findRunningTimes,
  findStartableRequests,
  requestEnded,
  requestStarted,
} from '../record/requested-runs.js';
import { isScheduledTime } from '../record/schedule-states.js';
import type { EndState } from '../record/time-entry.js';
import { LoopCalls, type LoopCall } from './loop-calls.js';
import type { RunContext } from './run-steps.js';

/**
 * The run of a loop that an operator has asked for. Only one instance makes it, under a lock of its own. So the record
 * keeps it as it keeps the request for a method, and its calls need no marks of the scheduled time.
 */
export class RequestedLoop {
  readonly calls = new LoopCalls();
  /** Each one resolves when a call is over. */
  readonly #openCalls = new Set<Promise<void>>();
  /** The calls whose last try has not succeeded. */
  readonly #problems = new Map<LoopCall, EndState>();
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
  beginCall(call: LoopCall): (state: EndState) => void {
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#openCalls.add(promise);
    return (state) => {
      if (state === 'done') this.#problems.delete(call);
      else this.#problems.set(call, state);
      this.#openCalls.delete(promise);
      resolve();
    };
  }

  /** @throws LockUnavailableError if the start is not stored */
  async #runUnder(lock: HeldLock): Promise<void> {
    const { records } = this.jobs;
    const { job, schedule } = this.own;
    const { time, repeat } = this.tick;
    this.#lock = lock;
    await this.jobs.inspect([records.of(job)]);
    const { record } = records.of(job);
    const waiting = findStartableRequests(record).find(({ requestedAt }) => requestedAt === repeat!.requestedAt);
    if (!waiting || findRunningTimes(record).length > 0 || lock.loss) return;
    if (!isScheduledTime(record, schedule, time)) return this.#end(waiting, 'unscheduled');

    const execution = {
      time,
      token: lock.fencingToken,
      key: lock.key,
      holder: holderOf({ pod: podName(), pid: process.pid }),
    };
    const started = records.change(job, (current, now) => requestStarted(current, waiting, execution, now));
    const request = findRequest(started, time)!;
    await records.save(job);
    await this.#end(request, await this.#fire());
  }

  async #fire(): Promise<EndState> {
    const outcome = (await this.own.trigger.fire(this.tick)) as CodeOutcome | undefined;
    // The code can have started calls that it does not await.
    while (this.#openCalls.size > 0) await Promise.all(this.#openCalls);
    const states = new Set(this.#problems.values());
    // With `waitForCompletion`, the scheduler calls no code while an earlier tick is open.
    if (!outcome || this.loss || states.has('lost')) return 'lost';
    if (outcome.status === 'rejected' && this.jobs.stopped.aborted) return 'lost';
    return outcome.status === 'rejected' || states.has('failed') ? 'failed' : 'done';
  }

  /** The key is free only afterwards, because a request that runs without its lock counts as lost. */
  #end(request: RequestedRun, state: EndState | 'unscheduled'): Promise<void> {
    const { history, records } = this.jobs;
    const { job, schedule } = this.own;
    if (state === 'done') records.change(job, (record, now) => succeeded(record, schedule, now - request.at, now));
    records.change(job, (record, now) => withGivenUpRuns(requestEnded(record, request, state, now), schedule, now));
    records.change(job, (record, now) => withTidyOutcomes(record, schedule, now));
    return history.awaitWrite(history.inBackground(() => records.save(job)));
  }
}
