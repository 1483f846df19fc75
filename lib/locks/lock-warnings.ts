import {
  describeFailures,
  describeLoss,
  formatEnd,
  formatTime,
  LockBusyError,
  LockLostError,
  type LockError,
  toNodeFailures,
} from '../common/errors.js';
import { formatDuration } from '../common/format-duration.js';
import { logOnce } from '../common/log-once.js';
import { quote } from '../common/redact.js';
import { queueMicrotask, runInBackground } from '../common/runtime.js';
import { isFromFuture, timeOfToken } from '../common/token-time.js';
import { readOwner } from '../stores/support/owner.js';
import type { HeldLock } from './holding/held-lock.js';
import { LONG_HOLD_MS } from './holding/lease.js';
import type { Lock } from './lock.js';

/** Gets messages about events that no caller waits for, such as lost locks and failed renewals. */
export interface LockLog {
  /** Something that needs attention. */
  warn(message: string): void;
  /** Harm that has happened, or will. Default: logged with `warn`. */
  error?(message: string): void;
  /** Progress, such as waiting for work to end at a shutdown. Default: not logged. */
  info?(message: string): void;
}

const MOST_KEYS = 3;
/** Every lock on such a key has a token from the future, possibly for years. */
const FUTURE_TOKEN_PAUSE_MS = 3_600_000;

/** Warnings of one tick that differ only in the lock. */
interface WarningGroup {
  readonly keys: string[];
  readonly describe: (locks: string, count: number) => string;
}

/**
 * Logs what happens to held locks while no caller waits for an answer. If the same happens to many locks in one tick,
 * they share one line: a broken connection or a shutdown can end hundreds of them.
 */
export class LockWarnings {
  /** Ends each command in a message. Without it, the command would act on the locks of another namespace. */
  commandFlags = '';
  readonly #groups = new Map<string, WarningGroup>();
  /** Locks whose last renewal failed. Renewals are retried often, so only the first failure is logged. */
  readonly #notRenewed = new Set<HeldLock>();
  readonly #warnOnce = logOnce((message) => this.log(message));
  readonly #longWaits = new Map<string, { count: number }>();
  #futureTokenLoggedAt = Number.NEGATIVE_INFINITY;

  constructor(
    private readonly log: (message: string) => void,
    private readonly logError: (message: string) => void = log,
  ) {}

  lost(loss: LockLostError): void {
    const { key, reason, fencingToken, explanation } = loss;
    this.#add(`lost ${reason} ${explanation === undefined}`, key, (locks, count) => {
      return describeLoss(count === 1 ? `${locks} (token ${fencingToken})` : locks, reason, count, explanation);
    });
  }

  notRenewed(lock: HeldLock, error: unknown): void {
    if (this.#notRenewed.has(lock)) return;
    this.#notRenewed.add(lock);
    const failures = describeFailures(toNodeFailures(error));
    this.#add(`not renewed ${failures}`, lock.key, (locks, count) => {
      const still =
        count === 1 ? 'It is still held, and its renewal is' : 'They are still held, and their renewals are';
      return `${locks} could not be renewed: ${failures} ${still} retried until the lease expires.`;
    });
  }

  /** Advises no release by force. The store may still carry out this one, and the forced one would hit the next holder. */
  notReleased({ key, freeAt }: HeldLock, error: unknown): void {
    const failures = describeFailures(toNodeFailures(error));
    const until = formatEnd(freeAt);
    this.#add(`not released ${until} ${failures}`, key, (locks) => {
      return `${locks} could not be released: ${failures} Each key can stay taken until ${until}, and then becomes free by itself.`;
    });
  }

  /** @param owner undefined if the store does not know it */
  releasedByForce(key: string, owner: string | undefined, origin: string): void {
    const holder = owner === undefined ? undefined : readOwner(owner);
    const who = holder ? ` Its holder was ${holder.pod} (pid ${holder.pid}), since ${formatTime(holder.since)}.` : '';
    this.log(`Lock ${quote(key)} was released by force, by ${origin}.${who}`);
  }

  /** Work under the lock is done, but the store could not remember that. A lost lock is reported elsewhere. */
  notMarked({ key }: Lock, error: unknown): void {
    if (error instanceof LockLostError) return;
    const failures = describeFailures(toNodeFailures(error));
    this.#add(`not marked ${failures}`, key, (locks, count) => {
      const work = count === 1 ? 'Its work is done, but' : 'Their work is done, but';
      return `${locks} will be released. ${work} the store could not remember that, so it can run again: ${failures}`;
    });
  }

  notMarkedAfterLoss({ key }: Lock, refusal: LockError): void {
    const reason = refusal instanceof LockBusyError ? 'was busy' : 'could not be taken again';
    this.#add(`not marked after loss ${reason}`, key, (locks) => {
      return (
        `${locks} ended before the commit of the transaction, and the key ${reason} at the commit. ` +
        'The work is saved, but has no completion marker, so it can run again. Let `maxHold`, `shutdownTimeout` and a `ttl` without renewal cover the whole transaction.'
      );
    });
  }

  repeatsSavedWork({ key }: Lock): void {
    this.logError(
      `The work under lock ${quote(key)} has committed a transaction of its own, and then that of its caller was rolled back. ` +
        'It has no completion marker, so it can run again, and repeat what it has committed. ' +
        'If it belongs into the transaction of its caller, send its statements through that one. ' +
        'If that commit saves all of its work, call `await lock.complete()` after it. ' +
        'Leave it as it is if the work also writes in the transaction of its caller, because only a repeat saves those writes.',
    );
  }

  releasedEarly({ key, label }: HeldLock): void {
    this.#warnOnce(
      `Lock ${quote(key)} stays held until its work ends, although \`release()\` was called, because the work could otherwise run twice. ` +
        'If the work is done at that point, call `await lock.complete()` first. If it has failed, throw an error.',
      label ?? '',
    );
  }

  outlived({ key }: HeldLock): void {
    this.log(
      `Lock ${quote(key)} is still held by a call with \`reentrant: true\`, although the outer call ended more than a ttl ago. ` +
        'If that call has no more work, release the lock that `acquire` has returned to it.',
    );
  }

  heldForLong({ key }: HeldLock): void {
    this.#add('held for long', key, (locks, count) => {
      return (
        `${locks} ${count === 1 ? 'has' : 'have'} been held for ${formatDuration(LONG_HOLD_MS)}. A lock is renewed until it is released, also if its work hangs or \`release()\` is missing. ` +
        'Set `maxHold` to the longest time that the work may take. That also ends this warning.'
      );
    });
  }

  /** Warns if the store has granted a token from the future. */
  checkToken({ key, token }: HeldLock, wallMs: number): void {
    if (!isFromFuture(token, wallMs) || Math.abs(wallMs - this.#futureTokenLoggedAt) < FUTURE_TOKEN_PAUSE_MS) return;
    this.#futureTokenLoggedAt = wallMs;
    this.log(
      `Lock ${quote(key)} got the fencing token ${token}, which lies in the future, at ${formatEnd(timeOfToken(token))}. ` +
        'A clock is or was ahead, or the clock of this machine is behind. Check the clocks of all instances and of the lock store. ' +
        'With a `fallback`, the clocks can be right, because each failover also moves the tokens ahead. ' +
        'If the store loses its data before that time, guarded writes are refused until you delete the tokens that they have stored (see docs/guarded-transactions.md).',
    );
  }

  /** Warns once for all calls that wait for the key together. Returns the function that must be called when the wait ends. */
  waitsForLong(key: string, message: string): () => void {
    const waits = this.#longWaits.getOrInsert(key, { count: 0 });
    if (waits.count++ === 0) this.log(message);
    return () => void (--waits.count === 0 && this.#longWaits.delete(key));
  }

  /** Must be called when a lock was renewed or has ended. */
  clear(lock: HeldLock): void {
    if (this.#notRenewed.size > 0) this.#notRenewed.delete(lock);
  }

  #add(kind: string, key: string, describe: WarningGroup['describe']): void {
    const group = this.#groups.get(kind);
    if (group) return void group.keys.push(key);
    this.#groups.set(kind, { keys: [key], describe });
    if (this.#groups.size === 1) queueMicrotask(() => this.#flush());
  }

  #flush(): void {
    const groups = [...this.#groups.values()];
    this.#groups.clear();
    const log = (): void => {
      for (const { keys, describe } of groups) this.log(describe(capitalize(describeLocks(keys)), keys.length));
    };
    // The async context is that of the first warning, and the others may belong to other requests.
    if (groups.length === 1 && groups[0]!.keys.length === 1) log();
    else runInBackground(log);
  }
}

/** Returns the number of locks, and the first keys. */
export function describeLocks(keys: readonly string[]): string {
  const names = keys.slice(0, MOST_KEYS).map(quote);
  if (keys.length === 1) return `lock ${names[0]}`;
  const more = keys.length > MOST_KEYS ? ` and ${keys.length - MOST_KEYS} more` : '';
  return `${keys.length} locks (${names.join(', ')}${more})`;
}

function capitalize(text: string): string {
  return text.charAt(0).toUpperCase() + text.slice(1);
}

/** Returns the flags that the command line needs for an application with these options, each after a space. */
export function toCommandFlags(namespace: string | undefined, hasFallback: boolean): string {
  return (namespace === undefined ? '' : ` --namespace ${namespace}`) + (hasFallback ? ' --fallback' : '');
}
