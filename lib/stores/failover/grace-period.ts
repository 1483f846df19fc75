import type { Clock } from '../../common/runtime.js';
import type { FallbackStore } from '../fallback-store.js';
import type { FailoverLease } from './failover-lease.js';

/** PostgreSQL deletes a registration that is a day old. */
const REGISTER_EVERY_MS = 3_600_000;

interface GraceSettings {
  readonly instance: string;
  readonly leaseMs: number;
  /** The usual ttl, which is always covered, so that its locks need no query. */
  readonly ttlMs: number;
}

/**
 * Tells the other instances how long to wait if this one falls silent: for its lease, and the longest ttl that it has in
 * use. A longer ttl is registered before its first lock, and taken back when its last lock has ended.
 */
export class GracePeriod {
  /** A longer ttl stays covered for a lease after each attempt, so that steady use costs no query for each lock. */
  #recent = { ttlMs: 0, until: 0 };
  /** Undefined while it is unknown which registration PostgreSQL has. */
  #registered: { readonly ttlMs: number; readonly epoch: number | undefined; readonly at: number } | undefined;
  #failure: unknown;

  constructor(
    private readonly fallback: FallbackStore,
    private readonly lease: FailoverLease,
    private readonly settings: GraceSettings,
    private readonly clock: Clock,
  ) {
    lease.ttlCovered(settings.ttlMs);
  }

  /** The error of the last registration that has failed. */
  get failure(): unknown {
    return this.#failure;
  }

  ttlUsed(ttlMs: number): void {
    if (ttlMs <= this.settings.ttlMs) return;
    const now = this.clock.monotonic();
    if (ttlMs >= this.#recent.ttlMs || now > this.#recent.until) {
      this.#recent = { ttlMs, until: now + this.settings.leaseMs };
    }
  }

  /**
   * Call it before each report, and never twice at once. Never rejects, because held locks need the report.
   * @param heldTtlMs the longest ttl of the present attempts and locks
   */
  async update(heldTtlMs: number): Promise<void> {
    const { lease, settings } = this;
    const now = this.clock.monotonic();
    const recentTtlMs = now > this.#recent.until ? 0 : this.#recent.ttlMs;
    const ttlMs = Math.ceil(Math.max(settings.ttlMs, heldTtlMs, recentTtlMs));
    // If the tables were dropped, the epoch has changed.
    const epoch = lease.record?.epoch;
    const last = this.#registered;
    if (last?.ttlMs === ttlMs && last.epoch === epoch && now - last.at < REGISTER_EVERY_MS) return;
    // A shorter ttl applies before it is sent, and a longer one after the reply.
    lease.ttlCovered(Math.min(lease.coveredTtlMs, ttlMs));
    this.#registered = undefined;
    try {
      await this.fallback.registerGracePeriod?.(settings.instance, settings.leaseMs + ttlMs);
      this.#registered = { ttlMs, epoch, at: now };
      lease.ttlCovered(ttlMs);
    } catch (error) {
      this.#failure = error;
    }
  }
}
