import { isObservable } from 'rxjs';

/** Whether the value is a stream or an Observable, whose work runs only when the caller reads it. */
export function isUnread(value: unknown): boolean {
  return isRealObservable(value) || isStream(value);
}

/** @throws TypeError for a stream or an Observable, which the caller would read after the release of the lock. */
export function refuseUnreadResult(call: { readonly name: string }, result: unknown): void {
  if (isRealObservable(result)) {
    throw new TypeError(
      `${call.name} returned an Observable, but its lock would be released before the Observable is subscribed to. Declare the return type ` +
        'Observable<…> on the method, without a promise around it, and import Observable as a value (not with `import type`).',
    );
  }
  if (isStream(result)) {
    throw new TypeError(
      `${call.name} returned a stream, but its lock would be released before the stream is read. Read it to its end inside of the method, ` +
        'or put @WithLock on the route handler that sends it: there, the lock is held until the response has been sent.',
    );
  }
}

/** A deep mock returns a function for each property, so `isObservable` accepts it. But its class has no such methods. */
function isRealObservable(value: unknown): boolean {
  return Boolean(value) && isObservable(Object.getPrototypeOf(value));
}

/** Whether the value is a `StreamableFile`, a Node.js or web stream, a `Response` or an async generator. */
export function isStream(value: unknown): boolean {
  if (typeof value !== 'object' || value === null) return false;
  if (isWebResponse(value)) return value.body !== null && !value.bodyUsed;
  return Symbol.asyncIterator in value || ('getStream' in value && typeof value.getStream === 'function');
}

export function isWebResponse(value: unknown): value is Response {
  return Object.prototype.toString.call(value) === '[object Response]';
}
