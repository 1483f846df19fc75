import { withClockDrift } from '../../../../lib/common/deadline.js';
import type { Timeline } from '../timeline.js';
import { LONGEST_WAIT_MS, type Instance } from './instance.js';
import type { Settings } from './settings.js';

const CHECK_EVERY_MS = 100;
/** For requests that time out, new connections, and the pauses between the checks. */
const MARGIN_MS = 600;
/** How long all calls must get an answer after the recovery. */
const STEADY_MS = 400;

export interface CalmPhase {
  readonly timeline: Timeline;
  readonly settings: Settings;
  readonly running: readonly Instance[];
  /** The longest ttl of the locks that an instance, running or dead, may still have. */
  readonly heldTtlMs: number;
  /** After this time, PostgreSQL has ended the sessions that instances have lost. */
  readonly sessionTimeoutMs: number;
}

/** Checks that locks come back once the faults have stopped. Returns the violation, if there is one. */
export async function checkRecovery(phase: CalmPhase): Promise<string | undefined> {
  const { timeline, settings, running, heldTtlMs, sessionTimeoutMs } = phase;
  const { leaseMs, failoverAfterMs, returnAfterMs } = settings.failover;
  const startedAt = timeline.nowMs;
  const sleep = (ms: number): Promise<void> => new Promise((resolve) => timeline.schedule(ms, resolve));
  const all = async (check: (instance: Instance) => Promise<boolean>): Promise<boolean> =>
    (await Promise.all(running.map(check))).every(Boolean);

  // Reports from the time of the faults count for a lease, and can still change the state.
  const settleMs = failoverAfterMs + 2 * leaseMs;
  const grantWithinMs = settleMs + withClockDrift(2 * leaseMs + heldTtlMs) + MARGIN_MS;
  const returnWithinMs = grantWithinMs + sessionTimeoutMs + settings.quarantineMs + returnAfterMs + 2 * leaseMs;

  for (const instance of running) instance.calmDown();
  await sleep(settleMs);
  for (;;) {
    const elapsedMs = timeline.nowMs - startedAt;
    const isUp = await all((instance) => instance.isUp());
    if (isUp) break;
    if (elapsedMs > grantWithinMs && !(await all((instance) => instance.getsFreeKey()))) {
      return `a free key is refused after the faults: ${Math.round(elapsedMs)} ms later, with a ttl of ${heldTtlMs} ms`;
    }
    if (elapsedMs > returnWithinMs) return `locks have not returned to Redis: ${Math.round(elapsedMs)} ms later`;
    await sleep(CHECK_EVERY_MS);
  }
  if (!(await all((instance) => instance.getsFreeKey()))) return 'a free key is refused although health is up';
  // A call that waits behind one from the outage shares the last answer of that call.
  await sleep(LONGEST_WAIT_MS);
  for (const instance of running) instance.expectAnswers();
  await sleep(STEADY_MS);
  return undefined;
}
