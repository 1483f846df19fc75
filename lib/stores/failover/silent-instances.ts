import { withClockDrift } from '../../common/deadline.js';
import { formatEnd } from '../../common/errors.js';
import type { Clock } from '../../common/runtime.js';
import type { FailoverRecord, SilentInstance } from '../fallback-store.js';

const MAX_NAMED = 5;

/** The wait for instances that may still have locks on Redis. */
export interface SilentWait {
  /** The instance whose locks expire last comes first. */
  readonly instances: readonly string[];
  /** When the wait is expected to end, on the wall clock. */
  readonly untilMs: number;
}

/**
 * Finds instances that can't have a lock on Redis any more, because they have been silent for their grace period. It
 * measures that time on the clock of this process: the clock of PostgreSQL could be set forward.
 */
export class SilentInstances {
  /** When this process first saw that an instance is silent, by the instance and its last report. */
  #firstSeen = new Map<string, number>();
  #wait: SilentWait | undefined;

  constructor(private readonly clock: Clock) {}

  /** Undefined if all silent instances had expired at the last read. */
  get wait(): SilentWait | undefined {
    return this.#wait;
  }

  /** Must be called after each read of the failover state. Returns the expired instances. */
  update({ silent = [], leaseMs, ttlMs }: FailoverRecord): SilentInstance[] {
    const now = this.clock.monotonic();
    const firstSeen = new Map(silent.map((one) => [nameOf(one), this.#firstSeen.get(nameOf(one)) ?? now]));
    this.#firstSeen = firstSeen;
    const expired: SilentInstance[] = [];
    const awaited: { instance: string; remainingMs: number }[] = [];
    for (const one of silent) {
      const { instance, gracePeriodMs = leaseMs + ttlMs, silentForMs = 0 } = one;
      const limitMs = withClockDrift(gracePeriodMs);
      const observedMs = now - firstSeen.get(nameOf(one))!;
      // After the locks have expired, the change of state needs a few more reports.
      const expectedMs = limitMs + leaseMs;
      // A process that has watched for longer ends the wait for all. If that is overdue, there is none.
      const elapsedMs = silentForMs < expectedMs ? Math.max(silentForMs, observedMs) : observedMs;
      if (observedMs >= limitMs) expired.push(one);
      else awaited.push({ instance, remainingMs: expectedMs - elapsedMs });
    }
    const [last] = awaited.sort((one, other) => other.remainingMs - one.remainingMs);
    const instances = awaited.map(({ instance }) => instance);
    this.#wait = last && { instances, untilMs: this.clock.wall() + last.remainingMs };
    return expired;
  }
}

export function describeWait({ instances, untilMs }: SilentWait): string {
  const further = instances.length > MAX_NAMED ? ` and ${instances.length - MAX_NAMED} more` : '';
  return (
    `The change to PostgreSQL waits for instances that have crashed or are frozen: ${instances.slice(0, MAX_NAMED).join(', ')}${further}. ` +
    `They may still hold locks, so no instance gets a new one until about ${formatEnd(untilMs)}. ` +
    'If you are sure that their processes have ended, see "A failover waits for a dead instance" in docs/runbook.md.'
  );
}

function nameOf({ instance, seenAt }: SilentInstance): string {
  return `${instance} ${seenAt}`;
}
