import { LockShutdownError } from '../../common/errors.js';
import type { HeldLock } from '../../locks/holding/held-lock.js';
import { markName } from '../job-identity.js';
import type { CallOutcome } from '../job.js';
import type { EndState } from '../record/time-entry.js';
import type { RecordedRun } from '../storage/job-events.js';
import { toEvent } from '../storage/job-history.js';
import type { LoopCall } from './loop-calls.js';
import type { RequestedLoop } from './requested-loop.js';
import {
  markIdOf,
  type Ending,
  type JobInvocation,
  type RunContext,
  type RunMarks,
  type RunSteps,
  type Started,
} from './run-steps.js';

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
    this.#report = loop.beginCall(this.#work);
  }

  admit(): undefined {
    return undefined;
  }

  /** No other run has this name, so the marks of the regular run don't skip the call. */
  nameMarks(time: number): RunMarks {
    const { requestedAt } = this.loop.tick.repeat!;
    const name = `${markName(markIdOf(this.call), time)} after ${requestedAt}, call ${this.#work.count}`;
    return { names: [name], rememberForMs: 0 };
  }

  /** The lock of the loop covers the delay. */
  delay(): void {}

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

  undoStart(): void {}

  /** An interrupted run is reported, and the operator decides again. */
  handOver(): void {}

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
