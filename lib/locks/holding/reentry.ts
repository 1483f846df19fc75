import { LockReentryError } from '../../common/errors.js';
import { adviseOnReentry } from '../../common/lock-advice.js';
import type { Runtime } from '../../common/runtime.js';
import type { Keys } from '../acquiring/acquirer.js';
import type { MissingSpellings } from './missing-spellings.js';
import { isReleased, ReentrantLock } from './reentrancy.js';
import type { Lock } from '../lock.js';
import type { LockSettings } from '../lock.options.js';
import { isAwaitedBy } from '../units/async-stack.js';
import { findScope, scopesOf, type LockScope } from '../units/lock-scope.js';
import { turnsOf } from './reentry-turns.js';
import { currentUnits, enterUnit, type Unit } from '../units/unit.js';

/**
 * The rest of a function that has re-entered a lock with `acquire`, which opens no scope. This unit doesn't reach the
 * caller of a helper that has awaited something before. So a handle also belongs to the work that has awaited nothing else.
 */
class HandleUnit implements Unit {
  constructor(readonly handle: Lock) {}

  get isOpen(): boolean {
    return !isReleased(this.handle);
  }
}

/**
 * Resolves with another handle of the lock of `holder`, when the other calls that share these keys have ended.
 * @param hasCallback false for `acquire`, which must call this before it returns its promise
 */
export async function reenter(
  runtime: Runtime,
  { lock }: LockScope,
  keys: Keys,
  settings: LockSettings,
  hasCallback: boolean,
  missingSpellings: MissingSpellings | undefined,
): Promise<Lock> {
  const turns = turnsOf(lock, runtime);
  const removeHolder = lock.addHolder();
  const leave = (): Promise<boolean> => {
    turns.end(handle);
    return removeHolder();
  };
  const release = missingSpellings ? () => missingSpellings.release().then(leave) : leave;
  const handle: Lock = new ReentrantLock(lock, release);
  if (!hasCallback) enterUnit(new HandleUnit(handle));
  try {
    const unseen = findUnseenHandles();
    await turns.take(handle, keys, settings, { insideOf: unseen && (await unseen) });
    const receiver = hasCallback ? undefined : findScope();
    if (receiver && (await isAwaitedBy(receiver, 'alone'))) receiver.received(handle);
    if (missingSpellings) await missingSpellings.acquire();
    if (handle.loss) throw handle.loss;
    return handle;
  } catch (error) {
    await handle.release();
    throw error;
  }
}

/** For a call that would wait for the work around it. */
export function toReentryError({ lock }: LockScope, keys: Keys, { once }: LockSettings): LockReentryError {
  const advice = adviseOnReentry({ isLeader: lock.isElection, hasOnce: once !== undefined });
  return new LockReentryError(keys.find((key) => lock.keys.includes(key)) ?? keys[0], advice);
}

/** Resolves with the further handles of the work that awaits the running code. Undefined if there can be none. */
function findUnseenHandles(): Promise<Lock[]> | undefined {
  const isUnseen = (handle: Lock): boolean => !currentUnits().some((unit) => unit.handle === handle);
  const scopes = scopesOf().filter(({ acquired }) => acquired.some(isUnseen));
  return scopes.length === 0 ? undefined : findInAwaiting(scopes);
}

async function findInAwaiting(scopes: readonly LockScope[]): Promise<Lock[]> {
  const handles: Lock[] = [];
  for (const scope of scopes) if (await isAwaitedBy(scope)) handles.push(...scope.acquired);
  return handles;
}
