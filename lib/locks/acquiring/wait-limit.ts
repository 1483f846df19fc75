import { LockBusyError, LockUnavailableError } from '../../common/errors.js';
import { describeWaitLimit } from '../../common/lock-advice.js';
import type { LockError } from '../../common/lock-error.js';
import type { LockSettings } from '../lock.options.js';
import type { FailedAttempt } from './acquirer.js';

/** A waiting call takes 4 to 6 KB, and an event in an outage 12 KB. So they still fit into a heap of 192 MB. */
export const MOST_WAITING_CALLS = 10_000;

interface Call {
  readonly settings: LockSettings;
}

/** Limits the calls that wait for all keys together, so that a long outage doesn't use up the memory of the process. */
export class WaitLimit {
  readonly #calls = new Set<Call>();

  /**
   * Counts a call that has to wait, or returns the error that refuses it.
   * @param failure the last answer for its key
   */
  admit(call: Call, key: string, failure: FailedAttempt | undefined): LockError | undefined {
    const { maxWaiting } = call.settings;
    // An election is never refused, and the wait for a slot serves calls that are counted themselves.
    if (maxWaiting === Number.POSITIVE_INFINITY || this.#calls.has(call)) return undefined;
    // A large import overloads the connection to PostgreSQL, although its keys are free.
    if (failure?.backlogMs !== undefined) return undefined;
    const waiting = this.#calls.size;
    if (waiting < Math.max(MOST_WAITING_CALLS, maxWaiting)) return void this.#calls.add(call);
    const cause = failure?.kind === 'unavailable' ? failure.error(0) : undefined;
    return cause instanceof LockUnavailableError
      ? new LockUnavailableError(key, cause.causes, `${cause.fullMessage} ${describeWaitLimit(waiting)}`)
      : new LockBusyError(key, undefined, 0, { waiting, isLimitOfProcess: true });
  }

  remove(call: Call): void {
    if (this.#calls.size > 0) this.#calls.delete(call);
  }
}
