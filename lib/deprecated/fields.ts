import type { LockUnavailableError, NodeFailure } from '../common/errors.js';
import type { StoreHealth, StoreObserver } from '../stores/lock-store.js';

/** Returns the health with its failover state under both names. Both appear in JSON, which monitoring reads. */
export function withAuthority<H extends StoreHealth>(health: H): H {
  const state = health.failoverState ?? health.authority;
  return state === undefined ? health : { ...health, failoverState: state, authority: state };
}

/** Gives each permanent cause both names, `permanent` and `lasting`. Logs show only the first. */
export function withLasting(error: LockUnavailableError): LockUnavailableError {
  const withBoth = (cause: NodeFailure): NodeFailure =>
    (cause.permanent ?? cause.lasting)
      ? Object.defineProperty({ ...cause, permanent: true }, 'lasting', { value: true })
      : cause;
  return Object.assign(error, { causes: error.causes.map(withBoth) });
}

/** Lets a store call the observer by the deprecated names as well. */
export function withObserverAliases(observer: StoreObserver): StoreObserver {
  observer.nodeAsked = (node) => observer.requestSent?.(node);
  observer.authorityChanged = (change) => observer.failoverStateChanged(change);
  return observer;
}
