import { types } from 'node:util';
import { LockOptionsError } from '../common/errors.js';
import { definesMethods, isInspectable, readValue } from '../common/passive-reading.js';
import type { LockScope } from './units/lock-scope.js';

/**
 * @param argument what follows the callback of `withLock`, where @nestjs/locks takes its options
 * @throws LockOptionsError if it has options
 */
export function refuseOptionsAfterCallback(argument: unknown): void {
  if (typeof argument !== 'object' || argument === null) return;
  if (Object.values(argument).every((value) => value === undefined)) return;
  const remedy = 'write `withLock(key, options, callback)`.';
  throw new LockOptionsError('options', argument, remedy, 'The options of withLock() follow its callback');
}

/** @throws LockOptionsError if the callback of `withLock` has returned work that would run after the release. */
export function refuseLazyResult({ isDecorated, handle, lock }: LockScope, result: unknown): void {
  // The decorator checks its own results. The key of a re-entered or transferred lock stays taken.
  if (isDecorated || handle !== lock || lock.isTransferred || !isInspectable(result)) return;
  const isObservable = definesMethods(result, ['lift', 'subscribe']) && !isHot(result);
  if (!isObservable && !types.isGeneratorObject(result)) return;
  const problem = `The callback of withLock() has returned ${isObservable ? 'an Observable' : 'a generator'}, whose work would run without the lock`;
  const remedy = isObservable
    ? 'await `lastValueFrom(observable)` in the callback. If that work needs no lock, create the Observable after the call.'
    : 'read it to its end in the callback. If that work needs no lock, create the generator after the call.';
  throw new LockOptionsError('work', result, remedy, problem);
}

/**
 * Subscribing starts no work for a Subject, also through `asObservable()`, and for a connectable Observable, such as that
 * of `ClientProxy.emit()`. An operator of `pipe` can start some.
 */
function isHot(observable: object): boolean {
  if (readValue(observable, 'operator')) return false;
  if (definesMethods(observable, ['connect'])) return true;
  const source = readValue(observable, 'source');
  return isInspectable(source) ? isHot(source) : definesMethods(observable, ['next', 'complete']);
}
