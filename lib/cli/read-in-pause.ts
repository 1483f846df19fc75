import { LockUnavailableError } from '../common/errors.js';
import { failureBehind } from '../common/node-failure.js';
import type { LockStore } from '../stores/lock-store.js';

const NOTE = 'Redis pauses, because it may have lost data. This is what it has at present.';

/**
 * Lets a completion marker that a paused Redis lacks count as missing. The store refuses that answer, so that no work
 * is repeated by it. A command that only reads repeats nothing.
 */
export function readInPause(store: LockStore, printNote: (message: string) => void): void {
  const isDone = store.isDone?.bind(store);
  if (!isDone) return;
  let isNoted = false;
  store.isDone = (key, work) =>
    isDone(key, work).catch((error: unknown) => {
      if (!isPause(error)) throw error;
      if (!isNoted) printNote(NOTE);
      isNoted = true;
      return false;
    });
}

function isPause(error: unknown): boolean {
  if (!(error instanceof LockUnavailableError)) return false;
  return error.causes.some((cause) => failureBehind(cause).retryAfterMs !== undefined);
}
