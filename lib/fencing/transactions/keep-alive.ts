import { AsyncResource } from 'node:async_hooks';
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

/**
 * Calls `send` three times in each timeout, until the lock has ended. Returns a function that stops this, and waits for
 * the last call, which must not outlast the transaction.
 */
export function keepAlive(timeoutMs: number, { heldLock }: Claim, send: () => Promise<unknown>): () => Promise<void> {
  let cancel: () => void;
  let sending: Promise<void> | undefined;
  // Hooks of the library can need the async context of the request.
  const context = new AsyncResource('GuardedTransaction');
  const sent = (): void => (sending = undefined);
  const plan = (): void => {
    cancel = realTime(systemRuntime).timers.start(() => {
      // Reading `held` would count as a check by the work, which a shutdown answers with the loss of the lock.
      if (heldLock?.loss || heldLock?.isReleased) return;
      // If the connection is broken, the next statement of the work reports it.
      sending ??= context.runInAsyncScope(send).then(sent, sent);
      plan();
    }, timeoutMs / 3);
  };
  plan();
  return async () => {
    cancel();
    await sending;
  };
}
