import type { FailoverState } from '../lock-store.js';
import type { TurnTakingStore } from '../support/turn-taking.js';

type Store = Pick<TurnTakingStore, 'takesTurns' | 'onRelease'>;
export type ReleaseSubscription = Parameters<NonNullable<Store['onRelease']>>;

/**
 * The store at which calls wait: Redis in the state REDIS, and otherwise PostgreSQL, which the next grant needs first.
 * If they listened to both, they would count the release of a lock that both have as two turns.
 */
export class DecidingStore {
  #present: Store;
  /** Each subscription, and the function that ends it on the present store. */
  readonly #subscriptions = new Map<ReleaseSubscription, (() => void) | undefined>();

  constructor(
    private readonly redis: Store,
    private readonly postgres: Store,
  ) {
    this.#present = redis;
  }

  get takesTurns(): boolean {
    return this.#present.takesTurns === true;
  }

  /** Like `onRelease` of a store. The subscription moves when the other store decides. */
  onRelease(...subscription: ReleaseSubscription): () => void {
    this.#subscribe(subscription);
    return () => {
      this.#subscriptions.get(subscription)?.();
      this.#subscriptions.delete(subscription);
    };
  }

  stateChanged(state: FailoverState): void {
    const next = state === 'REDIS' ? this.redis : this.postgres;
    if (next === this.#present) return;
    this.#present = next;
    for (const [subscription, unsubscribe] of this.#subscriptions) {
      unsubscribe?.();
      this.#subscribe(subscription);
    }
  }

  #subscribe(subscription: ReleaseSubscription): void {
    this.#subscriptions.set(subscription, this.#present.onRelease?.(...subscription));
  }
}
