import { isOverridden, misuse, type LockedMethod } from '../locked-method.js';

/** For a method whose decorator makes Nest call it in the background. @throws LockOptionsError if it returns an Observable */
export function refuseBackgroundObservable(method: LockedMethod): void {
  if (!method.returnsObservable) return;
  const remedy =
    'Nest never subscribes to the Observable of a scheduled method or an event listener, so it would not run; return a promise.';
  throw misuse(method, remedy);
}

/** For another method whose caller ignores its result. @throws LockOptionsError if it returns an Observable */
export function refuseIgnoredObservable(method: LockedMethod, classPrototype: object): void {
  // Nest calls the method that overrides this one, and that can use it as it would use a service.
  if (!method.returnsObservable || isOverridden(method, classPrototype)) return;
  const remedy =
    'it returns an Observable to which its caller never subscribes, so it would not run. ' +
    'Make it async, and await `lastValueFrom(observable, { defaultValue: undefined })`.';
  throw misuse(method, remedy);
}
