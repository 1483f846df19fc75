import { Backoff } from '../common/backoff.js';
import { pause } from '../common/promises.js';
import { systemRuntime } from '../common/runtime.js';
import type { Claim } from './fence.js';

const BACKOFF = new Backoff(5, 500);
/** Short conflicts are repeated even without the lock, because the database decides whether the token is stale. */
const CONFLICTS_WITHOUT_LOCK = 8;

/**
 * Waits before the next attempt of a claim that has failed because of another open transaction.
 * @throws LockLostError if the conflict lasts, and the lock of the claim is no longer held.
 */
export async function pauseAfterConflict({ lock }: Claim, earlierConflicts: number): Promise<void> {
  // `assertHeld` alone would also stop a run at the beginning of a shutdown.
  if (earlierConflicts >= CONFLICTS_WITHOUT_LOCK && !lock?.held) lock?.assertHeld();
  await pause(systemRuntime, BACKOFF.pauseMs(earlierConflicts, systemRuntime.random));
}
