import { LockLostError } from 'nestjs-fenced-lock';

/** Returns the error of a lock that expired while its work ran, and returned `result`. */
export function lockLostError(result?: unknown, key = 'a', fencingToken = 1): LockLostError {
  return new LockLostError({ key, fencingToken }, 'expired', result);
}
