// The names of earlier releases. They are merged into today's types, so that those declare only today's names.
// docs/upgrading.md lists them.
import type {} from '../common/errors.js';
import type { FailoverState, FailoverStateChange, HandOff, QueueEntry } from '../stores/lock-store.js';

/** A failover state. @deprecated Use `FailoverState`. */
export type AuthorityState = FailoverState;
/** A change of the failover state. @deprecated Use `FailoverStateChange`. */
export type AuthorityChange = FailoverStateChange;
/** A grant for an attempt in the queue. @deprecated Only `take` uses it. */
export type Turn = HandOff;
/** A method that can fail on demand. @deprecated Use `StoreMethod`. */
export type StoreVerb = 'acquire' | 'renew' | 'release' | 'raise' | 'inspect' | 'list' | 'forceRelease';

/** How an attempt waits. @deprecated Use `QueueEntry`. */
export interface Place extends QueueEntry {
  /** @deprecated Use `joinsQueue`. */
  readonly stands?: boolean;
  /** @deprecated Use `previousOwner`. */
  readonly after?: string | undefined;
}

/** One lock to renew in a batch. @deprecated Use `RenewalRequest`. */
export interface Lease {
  readonly key: string;
  readonly owner: string;
  readonly renewals: number;
  /** @deprecated Use `hasEnded`. */
  readonly over: boolean;
  /** @deprecated Use `renewalAnswered`. */
  renewed(isOwner: boolean): void;
  /** @deprecated Use `renewalFailed`. */
  unclear(error: unknown): void;
}

declare module '../stores/lock-store.js' {
  interface LockStore {
    /** @deprecated Use `renewMany`. */
    renewAll?(leases: readonly Lease[], ttlMs: number): void;
    /** @deprecated Use `raiseFence`. */
    raise?(key: string, owner: string, fencingToken: number): Promise<boolean>;
    /** @deprecated Use `batch`. */
    together?<T>(callback: () => T): T;
    /** @deprecated Use `onRelease`. */
    onFree?(key: string, wake: () => void, owner?: string): () => void;
    /** @deprecated The lock manager doesn't call it, so you can remove it. */
    take?(key: string, owner: string): HandOff | undefined;
    /** @deprecated Use `leaveQueue`. */
    leave?(key: string, owner: string): void;
    /** @deprecated Use `checkHealth`. */
    check?(): Promise<StoreHealth>;
  }

  interface StoreHealth {
    /** @deprecated Use `failoverState`. */
    readonly authority?: FailoverState;
  }

  interface StoreObserver {
    /** @deprecated Use `requestSent`. */
    nodeAsked?(node: string): (() => void) | undefined;
    /** @deprecated Use `failoverStateChanged`. */
    // Older stores call it without a check, and newer observers leave it out. Only `any` allows both.
    authorityChanged?: any;
  }
}

declare module '../common/node-failure.js' {
  interface NodeFailure {
    /** @deprecated Use `permanent`. */
    readonly lasting?: true;
  }
}
