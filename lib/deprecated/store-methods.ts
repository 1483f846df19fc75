import type { LockStore, QueueEntry, RenewalRequest } from '../stores/lock-store.js';
import { withAuthority } from './fields.js';
import type { Lease, Place } from './names.js';

/** The deprecated name of each renamed method of a store, and its name today. */
const RENAMED = [
  ['renewAll', 'renewMany'],
  ['raise', 'raiseFence'],
  ['together', 'batch'],
  ['onFree', 'onRelease'],
  ['take', 'takeHandOff'],
  ['leave', 'leaveQueue'],
  ['check', 'checkHealth'],
] as const;

type RenamedMethod = (typeof RENAMED)[number];
type Method = (...args: unknown[]) => unknown;

/** Adds the deprecated name of each method that a store of this package, or its prototype, has. */
export function addMethodAliases<S extends LockStore>(store: S): S {
  for (const [oldName, name] of RENAMED) {
    // Next to the method, because an alias that is nearer to the instance counts as an override.
    const owner = findOwner(store, name);
    if (!owner || !store[name] || Object.hasOwn(owner, oldName)) continue;
    const alias = function (this: LockStore, ...args: unknown[]): unknown {
      if (name === 'renewMany') args[0] = (args[0] as readonly Lease[]).map(toRenewalRequest);
      if (name === 'checkHealth') return this.checkHealth!().then(withAuthority);
      return (this[name] as Method)(...args);
    };
    Object.defineProperty(owner, oldName, { value: alias, writable: true, configurable: true });
  }
  return store;
}

/** Returns a view with today's names of a store that implements deprecated ones. Returns other stores unchanged. */
export function upgradeStore(store: LockStore): LockStore {
  const renamed = RENAMED.filter((names) => implementsOldName(store, names));
  if (renamed.length === 0) return store;
  const methods: Partial<LockStore> = {
    acquire: async (key, owner, ttlMs, entry) => {
      const result = await store.acquire(key, owner, ttlMs, entry && toPlace(entry));
      return result.acquired || result.inLine === undefined ? result : { ...result, queued: result.inLine };
    },
  };
  for (const [oldName, name] of renamed) {
    Reflect.set(methods, name, (...args: unknown[]): unknown => {
      if (name === 'renewMany') args[0] = (args[0] as readonly RenewalRequest[]).map(toLease);
      return (store[oldName] as Method)(...args);
    });
  }
  return new Proxy(methods as LockStore, {
    get: (_, name): unknown => {
      const value: unknown = Reflect.get(Object.hasOwn(methods, name) ? methods : store, name);
      // Methods that use `#private` fields need the store itself as `this`.
      return typeof value === 'function' ? value.bind(store) : value;
    },
  });
}

function implementsOldName(store: LockStore, [oldName, name]: RenamedMethod): boolean {
  if (typeof store[oldName] !== 'function' || isUnrelatedMethod(store, oldName)) return false;
  const owner = findOwner(store, name);
  if (!owner) return store[name] === undefined;
  // A subclass overrides the alias.
  return Object.prototype.isPrototypeOf.call(owner, findOwner(store, oldName) ?? {});
}

/** `check`, `take` and `leave` are common words, which a store with today's names may use for its own methods. */
function isUnrelatedMethod(store: LockStore, oldName: RenamedMethod[0]): boolean {
  if (oldName !== 'check' && oldName !== 'take' && oldName !== 'leave') return false;
  if (RENAMED.some(([before, today]) => store[today] !== undefined && store[before] === undefined)) return true;
  return oldName === 'check' ? store.check!.length > 0 : store.leave === undefined;
}

/** Returns the object in the prototype chain that defines the property. */
function findOwner(object: object | null, name: string): object | undefined {
  if (object === null) return undefined;
  return Object.hasOwn(object, name) ? object : findOwner(Reflect.getPrototypeOf(object), name);
}

/** Keeps today's names as well, because the store may pass the entry on to a store of this package. */
function toPlace(entry: QueueEntry): Place {
  const { joinsQueue = false, atFront = false, previousOwner } = entry;
  const wake = (): void => entry.wake?.();
  return { joinsQueue, atFront, previousOwner, wake, stands: joinsQueue, after: previousOwner };
}

function toLease(request: RenewalRequest): Lease {
  return {
    key: request.key,
    owner: request.owner,
    renewals: request.renewals,
    get over() {
      return request.hasEnded;
    },
    renewed: (isOwner) => request.renewalAnswered(isOwner),
    unclear: (error) => request.renewalFailed(error),
  };
}

function toRenewalRequest(lease: Lease): RenewalRequest {
  return {
    key: lease.key,
    owner: lease.owner,
    renewals: lease.renewals,
    get hasEnded() {
      return lease.over;
    },
    renewalAnswered: (isOwner) => lease.renewed(isOwner),
    renewalFailed: (error) => lease.unclear(error),
  };
}
