import type { FailoverStateChange, StoreHealth, StoreObserver } from '../stores/lock-store.js';

/** Returns the health with its failover state under both names. Both appear in JSON, which monitoring reads. */
export function withAuthority<H extends StoreHealth>(health: H): H {
  const state = health.failoverState ?? health.authority;
  return state === undefined ? health : { ...health, failoverState: state, authority: state };
}

/** Lets a store call the observer by the deprecated names as well. */
export function withObserverAliases(observer: StoreObserver): StoreObserver {
  observer.nodeAsked = (node) => observer.requestSent?.(node);
  observer.authorityChanged = (change: FailoverStateChange) => observer.failoverStateChanged(change);
  return observer;
}

/**
 * An observer of any release. Stores without a fallback never report a change of the failover state.
 * @inline
 */
export type AnyObserver = Pick<StoreObserver, 'nodeDown' | 'nodeUp' | 'requestSent' | 'nodeAsked'> &
  Partial<Record<'failoverStateChanged' | 'authorityChanged', (change: FailoverStateChange) => void>>;
