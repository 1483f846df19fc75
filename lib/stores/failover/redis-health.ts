import { BoundedMap } from '../../common/bounded-map.js';
import { LockUnavailableError } from '../../common/errors.js';
import type { Clock, Runtime } from '../../common/runtime.js';
import type { FailoverRecord, PrimaryStore } from '../fallback-store.js';
import type { AcquireResult, LockStore } from '../lock-store.js';
import type { FailoverSettings } from './failover.options.js';

const LONGEST_PROBE_TTL_MS = 5000;

/** Checks whether Redis grants locks: a server that responds can still be read-only, full or in quarantine. */
export class RedisHealth {
  /** The last result, and since when it is the same, on the monotonic clock. Both are undefined before the first. */
  #works: boolean | undefined;
  #since: number | undefined;
  #probing: Promise<void> | undefined;
  /** The error of the last probe, if it failed. */
  downReason: string | undefined;
  /** Called when Redis has begun to fail or to work. */
  onChange: (() => void) | undefined;

  constructor(
    private readonly redis: LockStore & Pick<PrimaryStore, 'waitsForReplicas'>,
    private readonly settings: FailoverSettings,
    private readonly instance: string,
    private readonly runtime: Runtime,
    /** The usual ttl of locks. Redis logs a warning for longer ones, so the probe never exceeds it. */
    private readonly ttlMs: number = LONGEST_PROBE_TTL_MS,
  ) {}

  /** `unsure` until Redis has worked for `returnAfter`, or failed for `failoverAfter`. */
  get state(): 'up' | 'down' | 'unsure' {
    if (this.certainForMs === undefined || this.certainForMs < 0) return 'unsure';
    return this.#works ? 'up' : 'down';
  }

  get isFailing(): boolean {
    return this.#works === false;
  }

  /** For how long `state` has been 'up' or 'down'. Negative: the time until then, if nothing changes. */
  get certainForMs(): number | undefined {
    if (this.#since === undefined) return undefined;
    const { returnAfterMs, failoverAfterMs } = this.settings;
    return this.runtime.clock.monotonic() - this.#since - (this.#works ? returnAfterMs : failoverAfterMs);
  }

  /** Runs one check, which concurrent calls share. Never rejects. */
  probe(): Promise<void> {
    return (this.#probing ??= this.#probe().finally(() => (this.#probing = undefined)));
  }

  async #probe(isRepeated = false): Promise<void> {
    const owner = `${this.instance}/${this.runtime.random.id()}`;
    const key = probeKey(this.instance);
    const ttlMs = Math.min(LONGEST_PROBE_TTL_MS, this.ttlMs);
    const acquire = (): Promise<AcquireResult> => this.redis.acquire(key, owner, ttlMs);
    const release = (): void => void this.redis.release(key, owner).catch(() => undefined); // it expires
    const sentAt = this.runtime.clock.monotonic();
    try {
      // In a batch, both are one command, and some services bill each. A Redis that is down would collect the releases.
      if (this.#works && this.redis.batch && !this.redis.waitsForReplicas) {
        await this.redis.batch(() => {
          const result = acquire();
          release();
          return result;
        });
      } else if ((await acquire()).acquired) release();
      if (this.redis.waitsForReplicas) await this.#requireReplicas(key);
      this.#setResult(true, sentAt);
      this.downReason = undefined;
    } catch (error) {
      // During a block, the lock can expire before the replicas are asked. A failure would also count from before it.
      if (!isRepeated && this.#works && this.runtime.clock.monotonic() - sentAt >= ttlMs) return this.#probe(true);
      this.#setResult(false, sentAt);
      this.downReason = describeCauses(error);
    }
  }

  /** The key of the probe reaches only one shard of a Cluster, and any other may lack its replicas. */
  async #requireReplicas(key: string): Promise<void> {
    const health = await this.redis.checkHealth?.();
    if (health?.status !== 'down') return;
    const causes = health.nodes.flatMap(({ node, reason }) => (reason === undefined ? [] : [{ node, reason }]));
    throw new LockUnavailableError(key, causes);
  }

  #setResult(works: boolean, at: number): void {
    if (this.#works === works) return;
    this.#works = works;
    this.#since = at;
    this.onChange?.();
  }
}

export function probeKey(instance: string): string {
  return `nestjs-fenced-lock:probe:${instance}`;
}

/** Omits the key of the probe and the advice for it, which mean nothing in the log. */
function describeCauses(error: unknown): string {
  if (!(error instanceof LockUnavailableError)) return (error as Error).message;
  return error.causes.map(({ node, reason }) => `${node}: ${reason}`).join('; ');
}

/** After a Redis has lost its data, it looks like another one until the next probe, a third of a lease later. */
const LEASES_UNTIL_CERTAIN = 2;
const MAX_SUSPECTS = 100;
const MAX_CONFIRMED = 1000;
/** With a longer lease, the token of another instance can be deleted before its next probe. */
const LONGEST_LEASE_MS = 300_000;

/**
 * Logs why locks stay on Redis although this instance has lost it: most other instances have not. Also warns once if
 * another instance shares the failover state but uses another Redis, because such instances outvote each other.
 *
 * The probe of each instance leaves a fencing token on its Redis for two minutes. If that of another instance is
 * missing on ours, it uses another Redis. Run ids and host names are no evidence: restarts and networks change them.
 */
export class RedisComparison {
  /** Instances whose token was missing, and when that was first noticed. */
  readonly #suspects = new BoundedMap<string, number>(MAX_SUSPECTS);
  /** Instances whose token was found. An instance never changes its Redis, so it is not compared again. */
  readonly #confirmed = new BoundedMap<string, true>(MAX_CONFIRMED);
  #hasWarned = false;
  /** Since when this instance has lost its Redis, and most others have not. */
  #outvotedSince: number | undefined;
  #hasLoggedOutvoted = false;

  constructor(
    private readonly redis: LockStore,
    private readonly health: RedisHealth,
    private readonly clock: Pick<Clock, 'monotonic'>,
    private readonly log: (message: string) => void,
  ) {}

  /** Compares our Redis with that of the peer in `record`. Rejects if our Redis does not respond. */
  async compare(record: FailoverRecord): Promise<void> {
    this.#checkMajority(record);
    const { leaseMs, instances } = record;
    const { peer } = instances;
    if (this.#hasWarned || peer === undefined || this.health.state !== 'up' || leaseMs > LONGEST_LEASE_MS) return;
    if (this.#confirmed.has(peer)) return;
    const state = await this.redis.inspect?.(probeKey(peer));
    if (!state || state.locked || state.fencingToken !== undefined) {
      this.#confirmed.set(peer, true);
      return void this.#suspects.delete(peer);
    }
    const now = this.clock.monotonic();
    const since = this.#suspects.get(peer);
    if (since === undefined) {
      this.#suspects.set(peer, now);
    } else if (now - since >= leaseMs * LEASES_UNTIL_CERTAIN && !this.#hasWarned) {
      this.#hasWarned = true;
      this.#suspects.clear();
      this.log(
        `Another instance (${peer}) shares the failover state of this one but uses another Redis, so locks may never move to the fallback when one Redis fails. ` +
          "If the instances belong to different applications, give each application its own `namespace` in forRoot(), such as 'billing'. " +
          'If they belong to the same application, give them the same `nodes`.',
      );
    }
  }

  #checkMajority({ state, leaseMs, instances: { all, down } }: FailoverRecord): void {
    if (state !== 'REDIS' || this.health.state !== 'down') {
      this.#outvotedSince = undefined;
      this.#hasLoggedOutvoted &&= this.health.state !== 'up';
      return;
    }
    const now = this.clock.monotonic();
    this.#outvotedSince ??= now;
    // The other instances may notice the same outage a moment later.
    if (this.#hasLoggedOutvoted || now - this.#outvotedSince < leaseMs * LEASES_UNTIL_CERTAIN) return;
    this.#hasLoggedOutvoted = true;
    this.log(
      `This instance has lost its Redis, but only ${down} of ${all} instances have, so locks don't move to the fallback. Check the connection of this instance. ` +
        'If the others belong to another application with a Redis of its own, give each application its own `namespace` in forRoot().',
    );
  }
}
