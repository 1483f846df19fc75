import type { Clock } from '../../common/runtime.js';
import { toStoreHealth, type StoreHealth } from '../lock-store.js';
import type { ApiClient } from './api-client.js';
import { QuotaError } from './api-error.js';
import type { LeaseClient } from './lease-client.js';
import { FREE, type KeyLease } from './lease-object.js';

/** A version that never matches. The request checks permissions and changes nothing. */
const NO_VERSION = { uid: 'none', resourceVersion: '1' };

/** Finds out whether locks would work. Unlike a review of the rights, a dry run also meets quotas and policies. */
export class AccessCheck {
  /** Has the empty key, which no lock can have. */
  readonly #probe: KeyLease;

  constructor(
    private readonly api: ApiClient,
    private readonly leases: LeaseClient,
    private readonly clock: Clock,
  ) {
    this.#probe = { ...FREE, name: leases.nameOf(''), key: '', token: 0, version: undefined };
  }

  /** Tries each kind of request that the watch does not send. */
  checkRights(): Promise<void> {
    return allSucceed([this.api.delete({ name: this.#probe.name, ...NO_VERSION }), ...this.#tryRequestsOfLock()]);
  }

  async checkHealth(): Promise<StoreHealth> {
    const { api, leases, clock } = this;
    const { node } = api.reachability;
    const sentAt = clock.monotonic();
    try {
      await allSucceed(this.#tryRequestsOfLock());
      const latencyMs = clock.monotonic() - sentAt;
      // A dry run does not notice that etcd is full.
      if (api.hasFailedWrite) await leases.write({ ...this.#probe, version: leases.find(this.#probe.name)?.version });
      const { offsetMs } = api.clock;
      const offset = offsetMs === undefined ? {} : { clockOffsetMs: offsetMs };
      return toStoreHealth([{ node, state: 'up', latencyMs, ...offset }], 1);
    } catch (error) {
      const { reason } = api.toFailure(error);
      // Keys that have an object can still be locked.
      if (error instanceof QuotaError && leases.size > 0)
        return { status: 'degraded', nodes: [{ node, state: 'up', reason }] };
      return toStoreHealth([{ node, state: 'down', reason }], 1);
    }
  }

  /** The creation is last, so that a full quota hides no other error. */
  #tryRequestsOfLock(): Promise<unknown>[] {
    const { leases } = this;
    const probe = this.#probe;
    return [leases.read(probe.name), leases.dryRun({ ...probe, version: NO_VERSION }), leases.dryRun(probe)];
  }
}

/** Rejects with the first error in the order of the list. */
async function allSucceed(requests: readonly Promise<unknown>[]): Promise<void> {
  await Promise.allSettled(requests);
  await Promise.all(requests);
}
