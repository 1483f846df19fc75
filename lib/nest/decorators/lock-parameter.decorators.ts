import { isDate } from 'node:util/types';
import { LockOptionsError } from '../../common/errors.js';
import { findTickScope } from '../../jobs/job.js';
import type { Lock } from '../../locks/lock.js';
import { describeMethod, oncePerMethod, type MethodName } from '../locked-method.js';

export const FENCING_TOKEN = '@FencingToken()';
const SCHEDULED_TIME = '@ScheduledTime()';

type LockParameterDecorator = (target: object, name: string | symbol | undefined, index: number) => void;

/**
 * Passes the fencing token of the lock to a parameter of a `@WithLock` method. Each holder of a key gets a higher
 * number than all earlier holders. It has up to 16 digits, so store it in a `bigint` column, not in an `integer` one.
 * After the store has lost its data, tokens rise only if the clocks are correct.
 *
 * Pass it to a system that refuses lower tokens itself, or to `fencedTransaction` as `{ resource, token }`. If the
 * resource is the key of the lock, `@CurrentLock()` is shorter.
 *
 * ```ts
 * async publish(@FencingToken() token = 0) {
 *   await this.storage.put('report', report, { fencingToken: token });
 * }
 * ```
 *
 * @throws LockOptionsError for a parameter of a constructor or a static method. The application doesn't start if the
 * method has no `@WithLock`, or if its lock has `slots` or `mode: 'shared'`.
 */
export function FencingToken(): LockParameterDecorator {
  return lockParameter(FENCING_TOKEN, (lock) => lock.fencingToken);
}

/**
 * Passes an `AbortSignal` to a parameter of a `@WithLock` method. It aborts as soon as the lock is lost. Pass it to
 * `fetch` and other functions that accept a signal, to stop work that another instance may have started again.
 *
 * ```ts
 * async import(@LockSignal() signal?: AbortSignal) {
 *   const response = await fetch(this.url, { signal });
 * }
 * ```
 *
 * @throws LockOptionsError as `@FencingToken()` does.
 */
export function LockSignal(): LockParameterDecorator {
  return lockParameter('@LockSignal()', (lock) => lock.signal);
}

/**
 * Passes the `Lock` to a parameter of a `@WithLock` method. You don't need to release it: it is released when the
 * method ends. Give it to each guarded write:
 *
 * ```ts
 * async bill(@CurrentLock() lock?: Lock) {
 *   await fencedTransaction(this.dataSource, lock, async (manager) => { … });
 * }
 * ```
 *
 * @throws LockOptionsError as `@FencingToken()` does.
 */
export function CurrentLock(): LockParameterDecorator {
  return lockParameter('@CurrentLock()', (lock) => lock);
}

/**
 * Passes the scheduled time of a cron job to a parameter of a `@WithLock` method. It is the same on all instances and in
 * each attempt, so use it as the period that the run covers, and as its idempotency key.
 *
 * ```ts
 * async bill(@ScheduledTime() period?: Date) { … }
 * ```
 *
 * It is undefined if no cron job has made the call. Your own code can pass a date instead.
 * @throws LockOptionsError as `@FencingToken()` does.
 */
export function ScheduledTime(): LockParameterDecorator {
  return lockParameter(SCHEDULED_TIME, () => {
    const time = findTickScope()?.tick.time;
    return time === undefined ? undefined : new Date(time);
  });
}

export interface LockParameter {
  readonly index: number;
  /** As it is written in the source code, for messages. */
  readonly decorator: string;
  readonly read: (lock: Lock) => unknown;
}

const LOCK_PARAMETERS = Symbol.for('nestjs-fenced-lock: lock parameters');

function lockParameter(decorator: string, read: (lock: Lock) => unknown): LockParameterDecorator {
  return (target, name, index) => {
    if (name === undefined || typeof target === 'function') {
      const place =
        name === undefined ? `the constructor of ${(target as { name?: string }).name}` : describeMethod(target, name);
      const remedy = 'put it on a parameter of an instance method with @WithLock.';
      throw new LockOptionsError(`place of ${decorator} in`, place, remedy);
    }
    const parameters = new Map(lockParameters(target));
    parameters.set(name, [...(parameters.get(name) ?? []), { index, decorator, read }]);
    Reflect.defineMetadata(LOCK_PARAMETERS, parameters, target);
  };
}

/** Undefined if the method has no parameter with `@FencingToken()` or the like. */
export const lockParametersOf = oncePerMethod(({ prototype, name }) => lockParameters(prototype).get(name));

/** The lock parameters of the methods that this prototype declares, without inherited ones. */
export function lockParameters(prototype: object): ReadonlyMap<MethodName, readonly LockParameter[]> {
  return (
    (Reflect.getOwnMetadata(LOCK_PARAMETERS, prototype) as Map<MethodName, LockParameter[]> | undefined) ?? new Map()
  );
}

/** @throws LockOptionsError if the caller has passed a value for a lock parameter. */
export function fillLockParameters(
  method: string,
  args: readonly unknown[],
  parameters: readonly LockParameter[],
  lock: Lock,
): unknown[] {
  const filled = [...args];
  for (const parameter of parameters) {
    const { index, read } = parameter;
    if (parameter.decorator === SCHEDULED_TIME && isDate(filled[index])) continue;
    if (filled[index] !== undefined) throw unexpectedArgument(method, parameter);
    while (filled.length < index) filled.push(undefined);
    filled[index] = read(lock);
  }
  return filled;
}

/** The caller can be the application, a test or a framework. */
function unexpectedArgument(method: string, { index, decorator }: LockParameter): LockOptionsError {
  const allowed = decorator === SCHEDULED_TIME ? 'a Date' : 'undefined';
  return new LockOptionsError(
    `argument for ${decorator} in`,
    method,
    `the caller passes a value as argument ${index}, but @WithLock fills that parameter. ` +
      `If you call the method yourself, also in a unit test, leave the argument out, or pass ${allowed}. ` +
      `If a framework calls it, ${handlerAdvice(decorator)}`,
  );
}

/** The error for a lock parameter at the position where Nest passes a message. */
export function argumentConflict(method: string, { index, decorator }: LockParameter): LockOptionsError {
  return new LockOptionsError(
    `place of ${decorator} in`,
    method,
    `Nest passes a value as argument ${index}, which the lock would overwrite. To keep both, ${handlerAdvice(decorator)}`,
  );
}

function handlerAdvice(decorator: string): string {
  return (
    'mark the payload with @Payload() (microservices), @MessageBody() (gateways) or @Args() (resolvers), ' +
    `or move ${decorator} behind the arguments of the caller.`
  );
}
