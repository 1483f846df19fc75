import { RENEWALS_PER_TTL } from '../../common/deadline.js';
import { formatEnd } from '../../common/errors.js';
import { formatDuration } from '../../common/format-duration.js';
import { toShellWord } from '../../common/printable.js';
import { quote } from '../../common/redact.js';
import type { Clock } from '../../common/runtime.js';
import type { AcquireResult } from '../../stores/lock-store.js';
import { managerOf, readOwner, readRenewedTtl } from '../../stores/support/owner.js';
import type { LockEventMap } from '../lock-events.js';

export type Refusal = Extract<AcquireResult, { acquired: false }>;
export type StalledHolder = Omit<LockEventMap['holderStalled'], 'manager' | 'keys'>;

/** How much later than due the renewal of a healthy holder may arrive: this share of the ttl, but at least 2 s. */
const TOLERANCE_SHARE = 0.1;
const SHORTEST_TOLERANCE_MS = 2000;
/** A store hands a key over for up to this time, whatever the ttl is. So a shorter lease proves nothing. */
const LONGEST_HAND_OFF_MS = 2000;
/** After an outage, a healthy holder needs up to a second to reconnect, and another one until it repeats its renewal. */
const RECOVERY_MS = 3000;

/** How far a holder has come between two renewals. */
export interface RenewalState {
  readonly ttlMs: number;
  /** The time since the last renewal. */
  readonly silentMs: number;
  /** Negative if the renewal is late. */
  readonly dueInMs: number;
  readonly isStalled: boolean;
}

/** Returns undefined if the owner and the rest of its lease don't show when it renews the lock. */
export function readRenewalState(owner: string, leaseMs: number): RenewalState | undefined {
  const ttlMs = readRenewedTtl(owner);
  if (ttlMs === undefined || leaseMs <= LONGEST_HAND_OFF_MS) return undefined;
  const silentMs = ttlMs - leaseMs;
  const dueInMs = ttlMs / RENEWALS_PER_TTL - silentMs;
  return { ttlMs, silentMs, dueInMs, isStalled: -dueInMs >= Math.max(SHORTEST_TOLERANCE_MS, ttlMs * TOLERANCE_SHARE) };
}

/**
 * Finds holders that have stopped renewing their locks, without a request of its own. The owner in a refusal says with
 * which ttl the lock is renewed, and the rest of the lease then shows when that has last happened.
 */
export class StalledHolders {
  /** The processes that were reported, with the end of the lease that has revealed them, on the monotonic clock. */
  readonly #reported = new Map<string, number>();
  #storeReturnedAt = Number.NEGATIVE_INFINITY;

  constructor(
    private readonly clock: Clock,
    private readonly report: (stalled: StalledHolder) => void,
  ) {}

  /** Must be called when a server responds again. No holder could renew its lock there during the outage. */
  storeReturned(): void {
    this.#storeReturnedAt = this.clock.monotonic();
  }

  /** Reports a process once for all its keys, because a crashed one can have thousands. */
  check(key: string, label: string | undefined, refusal: Refusal): void {
    const { owner, released, retryAfterMs, longestLeaseMs = retryAfterMs } = refusal;
    if (owner === undefined || released || longestLeaseMs === undefined) return;
    const renewal = readRenewalState(owner, longestLeaseMs);
    if (!renewal?.isStalled) return;
    const { ttlMs, silentMs } = renewal;
    const holder = readOwner(owner);
    if (!holder || holder.inTransfer) return;

    const now = this.clock.monotonic();
    if (now - this.#storeReturnedAt < RECOVERY_MS) return;
    for (const [process, until] of this.#reported) if (until <= now) this.#reported.delete(process);
    if (this.#reported.has(managerOf(owner))) return;
    // By then, all locks with this ttl that the process had have expired.
    this.#reported.set(managerOf(owner), now + ttlMs);
    this.report({ key, label, holder, ttlMs, silentMs, remainingMs: retryAfterMs ?? longestLeaseMs });
  }
}

export function describeStalledHolder(stalled: StalledHolder, wallMs: number, commandFlags: string): string {
  const { key, holder, ttlMs, silentMs, remainingMs } = stalled;
  return (
    `The holder of lock ${quote(key)}, ${holder.pod} (pid ${holder.pid}), has stopped renewing it: ` +
    `a renewal is due every ${formatDuration(ttlMs / RENEWALS_PER_TTL)}, and none has arrived for ${formatDuration(silentMs)}. ` +
    `Without one, the key stays taken until ${formatEnd(wallMs + remainingMs)}. ` +
    `If that process has ended, \`node_modules/.bin/nestjs-fenced-lock release${toReleaseArguments(key, commandFlags)}\` frees it earlier. ` +
    'Confirm only if the command still names that process. Its other keys are not reported, but the command `ls` lists them.'
  );
}

/** Has a placeholder if the command would not get exactly this key, or if the key is too long for a message. */
function toReleaseArguments(key: string, flags: string): string {
  const word = quote(key) === `"${key}"` ? toShellWord(key) : '<key>';
  return key.startsWith('-') ? `${flags} -- ${word}` : ` ${word}${flags}`;
}
