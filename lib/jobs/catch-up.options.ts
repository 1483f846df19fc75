import { toMs, type Duration } from '../common/duration.js';
import { LockOptionsError } from '../common/errors.js';
import { checkChoice, invalidNumber } from '../common/options.js';

/** The long form of the option `catchUp`. */
export interface CatchUpOptions {
  /**
   * For how long after its scheduled time a run can begin. A run that has begun is also completed after that, unless the
   * next scheduled time comes first and `times` is `'latest'`. A number means seconds.
   */
  readonly within: Duration;
  /** How often a run starts at most, from 1 to 100. An attempt that a shutdown interrupts doesn't count. Default: 3. */
  readonly attempts?: number;
  /**
   * Whether a run that throws is repeated, or a function that returns true for the errors to repeat. The first pause
   * is 5 s, and each further one is four times as long, up to an hour. Default: false.
   * A `LockBusyError`, a temporary `LockUnavailableError` and the loss of an inner lock in the store are always repeated.
   */
  readonly retryErrors?: boolean | ((error: unknown) => boolean);
  /** `'all'` runs each missed time, oldest first, and at most the last 100 of a downtime. Default: `'latest'`. */
  readonly times?: 'latest' | 'all';
}

/** The rules that only the long form has. */
export interface CatchUpRules {
  readonly attempts: number;
  readonly retriesError: ((error: unknown) => unknown) | undefined;
  readonly isForAllTimes: boolean;
}

/** The checked option. A job without `catchUp` has neither field. */
export interface CatchUp {
  readonly catchUpMs: number | undefined;
  readonly catchUpRules?: CatchUpRules | undefined;
}

/** Without a limit, a job that crashes its process would crash one instance after the other. */
export const DEFAULT_ATTEMPTS = 3;
const MOST_ATTEMPTS = 100;
const SHORTEST_WINDOW_MS = 1000;
const FIELDS = ['within', 'attempts', 'retryErrors', 'times'];

/** @throws LockOptionsError */
export function toCatchUp(value: Duration | CatchUpOptions): CatchUp {
  if (typeof value !== 'object' || value === null) return { catchUpMs: toMs('catchUp', value, SHORTEST_WINDOW_MS) };
  const unknown = Object.keys(value).find((name) => !FIELDS.includes(name));
  if (unknown !== undefined)
    throw new LockOptionsError('option of catchUp', unknown, `known are ${FIELDS.join(', ')}.`);
  const { within, attempts = DEFAULT_ATTEMPTS, retryErrors = false, times } = value;
  if (!Number.isInteger(attempts) || attempts < 1 || attempts > MOST_ATTEMPTS)
    throw invalidNumber('catchUp.attempts', attempts, `give a whole number from 1 to ${MOST_ATTEMPTS}.`);
  if (typeof retryErrors !== 'boolean' && typeof retryErrors !== 'function')
    throw new LockOptionsError(
      'catchUp.retryErrors',
      retryErrors,
      'give true, false, or a function that takes the error.',
    );
  return {
    catchUpMs: toMs('catchUp.within', within, SHORTEST_WINDOW_MS),
    catchUpRules: {
      attempts,
      retriesError: retryErrors === true ? () => true : retryErrors || undefined,
      isForAllTimes: checkChoice('catchUp.times', times, ['latest', 'all']) === 'all',
    },
  };
}
