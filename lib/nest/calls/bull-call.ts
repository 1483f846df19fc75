import { isBullHandler } from '../internals/handler-metadata.js';
import { lockParameters } from '../decorators/lock-parameter.decorators.js';
import { decoratedMethod, type LockedMethod } from '../locked-method.js';

type Done = (error: unknown, result?: unknown) => void;

/**
 * Bull passes a callback to a processor with two or more parameters, and then ignores its promise. A lock parameter
 * counts as well. Returns that callback, and frees its place in `args` if a lock parameter is there.
 */
export function takeBullCallback({ prototype, name }: LockedMethod, args: unknown[]): Done | undefined {
  const done = args[1];
  if (typeof done !== 'function' || !isBullHandler(decoratedMethod(prototype, name))) return undefined;
  const parameters = lockParameters(prototype).get(name) ?? [];
  if (parameters.some(({ index }) => index === 1)) args[1] = undefined;
  return done as Done;
}

/** Ends the job with the call, which otherwise stays active for ever. If the method has ended it, Bull ignores this. */
export function reportToBull(call: Promise<unknown>, done: Done): Promise<void> {
  return call.then(
    (result) => done(null, result),
    (error: unknown) => done(error),
  );
}
