/* What each store must do when its server fails. The cases for Kubernetes share the API server in its own folder. */
import { expect } from '@jest/globals';
import type { Lock } from '../../../lib/locks/lock.js';
import { LockManager } from '../../../lib/manager/lock-manager.js';
import type { LockStore } from '../../../lib/stores/lock-store.js';
import { eventually } from '../../support/eventually.js';
import { onTestFinished } from '../../support/on-test-finished.js';
import { releaseAndShutDown } from '../../support/locks/shut-down.js';
import { TcpProxy } from '../../support/proxies/tcp-proxy.js';

/** No renewal and no expiry happens during a test, so only the store can report a loss. */
export const LONG_LEASE = { ttl: '10m', wait: '1m' } as const;
/** For a store whose holders learn of a loss from their own clock. */
export const SHORT_LEASE = { ttl: '4s', wait: '1m' } as const;
export const PATIENT = { timeoutMs: 60_000 };
/** A server refuses connections, or is silent. */
export const FAULTS = ['cut', 'blackhole'] as const;

export function managerOf(store: LockStore): LockManager {
  const locks = new LockManager(store);
  onTestFinished(() => releaseAndShutDown(locks, 100));
  return locks;
}

export async function proxiesOf(servers: readonly { readonly port: number }[]): Promise<TcpProxy[]> {
  const proxies = await Promise.all(servers.map(({ port }) => TcpProxy.start(port)));
  for (const proxy of proxies) onTestFinished(() => proxy.close());
  return proxies;
}

/** Silences the proxies of a holder, and expects that its signal aborts before `other` gets the key. */
export async function expectLossBeforeNextGrant(
  lock: Lock,
  proxies: readonly TcpProxy[],
  other: LockManager,
): Promise<void> {
  const events: string[] = [];
  lock.signal.addEventListener('abort', () => {
    events.push('lost');
    // A server that ties its locks to a connection then frees the key without waiting for its own timeout.
    for (const proxy of proxies) proxy.cut();
  });
  for (const proxy of proxies) proxy.blackhole();
  await other.withLock(lock.key, LONG_LEASE, () => void events.push('granted'));
  expect([events, lock.held]).toEqual([['lost', 'granted'], false]);
}

/** Expects that a holder learns of a release by force, at the latest with a renewal. */
export async function expectLossAfterForcedRelease(holder: LockManager, other: LockManager): Promise<void> {
  const lock = await holder.acquire('forced', LONG_LEASE);
  expect(await other.forceRelease(lock.key)).toBe(true);
  await eventually(() => expect(lock.renew()).rejects.toMatchObject({ code: 'LOCK_LOST' }));
  expect([lock.held, lock.signal.aborted]).toEqual([false, true]);
}

/** Expects that the holder can still renew and release its lock, and then gets the key with a higher token. */
export async function expectLockToSurvive(lock: Lock, holder: LockManager): Promise<void> {
  await eventually(() => lock.renew(), PATIENT);
  expect([lock.held, await lock.release()]).toEqual([true, true]);
  await expectNextGrant(lock, holder);
}

export async function expectNextGrant(earlier: Lock, locks: LockManager): Promise<void> {
  await using next = await locks.acquire(earlier.key, LONG_LEASE);
  expect(next.fencingToken).toBeGreaterThan(earlier.fencingToken);
}
