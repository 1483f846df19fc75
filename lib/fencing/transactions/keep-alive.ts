import { pause } from '../../common/promises.js';
import { realTime, systemRuntime } from '../../common/runtime.js';
import type { Claim } from '../fence.js';

const BARE_TOKEN_TIMEOUT_MS = 30_000;
const LONGEST_TIMEOUT_MS = 2 ** 31 - 1;

/** An empty statement, because PostgreSQL also accepts that between an error and the rollback to its savepoint. */
export const SIGN_OF_LIFE = '/* fencedTransaction is still running */';

/** How long a transaction may be idle before the server ends it, so that a frozen process blocks no later holder. */
export function idleTimeoutMsOf({ lock, heldLock }: Claim): number {
  return Math.min(lock && heldLock ? Math.ceil(heldLock.ttlMs) : BARE_TOKEN_TIMEOUT_MS, LONGEST_TIMEOUT_MS);
}

/** Calls `send` three times in each timeout, until the lock has ended or the signal aborts. Never rejects. */
export async function keepAlive(
  timeoutMs: number,
  { heldLock }: Claim,
  signal: AbortSignal,
  send: () => Promise<unknown>,
): Promise<void> {
  for (;;) {
    await pause(realTime(systemRuntime), timeoutMs / 3, signal, true);
    // Reading `held` would count as a check by the work, which a shutdown answers with the loss of the lock.
    if (signal.aborted || heldLock?.loss || heldLock?.isReleased) return;
    // If the connection is broken, the next statement of the work reports it.
    await send().catch(() => undefined);
  }
}
