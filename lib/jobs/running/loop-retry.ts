import { hasMark } from '../job.js';
import type { Transition } from '../record/job-transitions.js';
import { failureRepeated, failuresRetried, findFailedCalls, type LoopExecution } from '../record/loop-transitions.js';
import { inSlices } from '../storage/slices.js';
import type { RunContext } from './run-steps.js';

/**
 * An execution of a loop that an operator has asked for. It also repeats the calls whose error was final. Their failures
 * stay in the record until the marks show that the calls have succeeded.
 */
export class LoopRetry {
  readonly #calls: { readonly key: string; readonly isCompleted: () => Promise<boolean> }[] = [];
  /** The keys for which the store has not said whether their call has failed, or has succeeded. */
  readonly #unknownKeys = new Set<string>();

  constructor(
    private readonly jobs: RunContext,
    private readonly loop: LoopExecution,
  ) {}

  /** Whether this call has had a final error. For a call of an earlier release, only the record can say so. Never rejects. */
  async hasFailed(key: string, failureMark: string): Promise<boolean> {
    const { context, records } = this.jobs;
    const failures = findFailedCalls(records.of(this.loop.own.job).record, this.loop.time);
    return failures.some((call) => call.key === key) || this.#ask(key, () => hasMark(context, key, failureMark));
  }

  addCall(key: string, isCompleted: () => Promise<boolean>): void {
    this.#calls.push({ key, isCompleted });
  }

  /** Reads how the calls have ended, and returns the change of the record. Must be called after the last one. Never rejects. */
  async readOutcome(): Promise<Transition> {
    const answers = await inSlices(this.#calls, (slice) =>
      Promise.all(slice.map(({ key, isCompleted }) => this.#ask(key, isCompleted))),
    );
    const completed = new Map<string, boolean>();
    for (const [index, { key }] of this.#calls.entries())
      completed.set(key, answers[index]! && completed.get(key) !== false);
    return (record, now) =>
      [...this.#unknownKeys].reduce(
        (current, key) => failureRepeated(current, this.loop, key, now),
        failuresRetried(record, this.loop, completed, now),
      );
  }

  /** Without an answer, the failure of the call stays in the record, and its report advises another retry. */
  async #ask(key: string, read: () => Promise<boolean>): Promise<boolean> {
    try {
      return await read();
    } catch {
      this.#unknownKeys.add(key);
      return false;
    }
  }
}
