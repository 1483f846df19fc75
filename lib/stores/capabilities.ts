import { LockOptionsError } from '../common/errors.js';
import type { LockStore } from './lock-store.js';

/** Optional members of a store that only work together, and the explanation for a store without them. */
const CAPABILITIES = {
  marks: [['markDone', 'isDone'], 'it has no `markDone` and `isDone`, so it does not support `once`.'],
  logs: [['appendToLog', 'readLogs'], 'it has no `readLogs`, so it records no runs of scheduled jobs.'],
  severalKeys: [['raiseFence'], 'it has no `raiseFence`, so it cannot lock several keys together.'],
  shared: [
    ['shared'],
    "`mode: 'shared'` needs Redis without a `fallback`, PostgreSQL without `mode: 'transaction'`, memory, or a store of your own with `shared`.",
  ],
  transfer: [
    ['transfer'],
    "it can't transfer locks. In PostgreSQL, also as a `fallback`, and in ZooKeeper, a lock belongs to the connection of one process. Use Redis without a `fallback`, or etcd.",
  ],
  inspect: [['inspect'], 'it has no `inspect`. Use a store that has it.'],
  list: [['list'], 'it has no `list`. Use a store that has it.'],
  forceRelease: [['forceRelease'], 'it has no `forceRelease`. Use a store that has it.'],
} as const;

export type Capability = keyof typeof CAPABILITIES;
export type StoreWith<C extends Capability> = LockStore &
  Required<Pick<LockStore, (typeof CAPABILITIES)[C][0][number]>>;

/** What a store can do beyond acquiring, renewing and releasing. */
export class Capabilities {
  constructor(private readonly store: LockStore) {}

  /** Asks the store each time, because a deferred store has its final members only when it is open. */
  find<C extends Capability>(name: C): StoreWith<C> | undefined {
    const [members] = CAPABILITIES[name];
    const isPresent = members.every((member) => Boolean(Reflect.get(this.store, member)));
    return isPresent ? (this.store as StoreWith<C>) : undefined;
  }

  /** @throws LockOptionsError about `option` and `value` if the store lacks the capability */
  require<C extends Capability>(name: C, option = 'store', value: unknown = this.store): StoreWith<C> {
    const store = this.find(name);
    if (!store) throw new LockOptionsError(option, value, CAPABILITIES[name][1]);
    return store;
  }
}
