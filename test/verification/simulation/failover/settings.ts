import { toDefaultSettings } from '../../../../lib/locks/lock.options.js';
import { DEFAULT_TIMEOUT_MS } from '../../../../lib/nest/lifecycle/application-shutdown.js';
import { toFailoverSettings, type FailoverSettings } from '../../../../lib/stores/failover/failover.options.js';
import { toNodeTimes } from '../../../../lib/stores/redis/open-redlock.js';
import type { Prng } from '../prng.js';

/** A run is this many times faster than reality, so that it contains several failovers. */
const TIME_SCALE = 20;

export const SHUTDOWN_TIMEOUT_MS = DEFAULT_TIMEOUT_MS / TIME_SCALE;

export interface Settings {
  /** The first is the ttl of `defaults`. */
  readonly ttls: readonly number[];
  /** After this time of a run, each instance uses only its first ttl. */
  readonly longTtlsEndAt?: number;
  readonly nodeTimeoutMs: number;
  readonly quarantineMs: number;
  readonly failover: FailoverSettings;
}

/** One node has no quarantine here, because that would hide the faults of the fallback's own guard against restarts. */
function timesOf(nodes: number, ttlMs: number): ReturnType<typeof toNodeTimes> {
  return toNodeTimes(nodes === 1 ? { ttlMs, quarantine: 0 } : { ttlMs });
}

/** The defaults of `forRoot`. Some locks have a ttl of 4 or 20 times the default. */
export function defaultSettings(nodes: number, prng: Prng): Settings {
  const { ttlMs } = toDefaultSettings({});
  const { nodeTimeoutMs, quarantineMs } = timesOf(nodes, ttlMs);
  const failover = toFailoverSettings();
  return {
    ttls: prng.pick([[1], [1, 4], [1, 4], [1, 1, 1, 20]]).map((factor) => (factor * ttlMs) / TIME_SCALE),
    nodeTimeoutMs: nodeTimeoutMs / TIME_SCALE,
    quarantineMs: quarantineMs / TIME_SCALE,
    failover: {
      ...failover,
      leaseMs: failover.leaseMs / TIME_SCALE,
      failoverAfterMs: failover.failoverAfterMs / TIME_SCALE,
      returnAfterMs: failover.returnAfterMs / TIME_SCALE,
    },
  };
}

/** The defaults, and a very long ttl that is used only at the beginning of the run. */
export function formerTtlSettings(nodes: number, prng: Prng): Settings {
  const defaults = defaultSettings(nodes, prng);
  const [ttlMs] = defaults.ttls;
  return { ...defaults, ttls: [ttlMs!, 10 * ttlMs!], longTtlsEndAt: 300 };
}

/** Shorter times than by default, so that locks expire and the state changes during more of the faults. */
export function hastySettings(nodes: number, prng: Prng): Settings {
  const defaults = defaultSettings(nodes, prng);
  const ttls = prng.pick([[300], [900], [300, 1200]]);
  return {
    ttls,
    nodeTimeoutMs: defaults.nodeTimeoutMs,
    quarantineMs: timesOf(nodes, ttls[0]!).quarantineMs,
    failover: {
      ...defaults.failover,
      leaseMs: prng.pick([300, 600]),
      failoverAfterMs: prng.pick([0, 100, 300]),
      returnAfterMs: prng.pick([0, 100, 400]),
    },
  };
}

/** Short times, and now and then a ttl that outlasts most pauses. So grace periods often rise and fall. */
export function mixedTtlSettings(nodes: number, prng: Prng): Settings {
  return { ...hastySettings(nodes, prng), ttls: [300, 300, 300, 4000] };
}
