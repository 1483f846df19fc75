import { hash } from 'node:crypto';
import { Backoff } from '../common/backoff.js';
import { isPermanent, LockDoneError, toUnavailableError } from '../common/errors.js';
import { allTrue, pause, withTimeout } from '../common/promises.js';
import { type Runtime } from '../common/runtime.js';
import type { Capabilities } from '../stores/capabilities.js';
import type { LockState } from '../stores/lock-store.js';
import type { LockSettings } from './lock.options.js';
import type { StoredLock } from './holding/store-client.js';

/** The key stays taken meanwhile, so a lost answer must not delay its release for long. */
const BACKOFF = new Backoff(50, 1000);
const RETRIES_PER_TTL = 20;
const LONGEST_OVERLAP_MS = 1000;
const OVERLAP_SHARE = 0.01;
const ESCAPE = /%[\dA-F]{2}/;

type Keys = StoredLock['keys'];
type MarkSettings = Pick<LockSettings, 'ttlMs' | 'usesFirstKeyOnly' | 'former'>;

/**
 * Which named pieces of work are done: the option `once`.
 *
 * The holder marks its work as done while it still holds the key, and releases the key only after the store has
 * confirmed the mark. The next holder looks for the mark after it has acquired the key. So it can't miss the mark.
 *
 * All marks are stored under the first key of the lock:
 * - The plain mark has the name of the work. Without the others, it counts for all sets of keys.
 * - The exact mark names the work and all its keys.
 * - The mark `several` says that the plain mark comes from a lock on several keys, which has an exact one.
 * - The mark `current spelling` tells the marks of a name with an escape from those that 0.9.5 has left for another name.
 *
 * A new plain mark must not count for other sets of keys. So the exact mark or `several` is written before it, and
 * expires after it.
 */
export class CompletedWork {
  constructor(
    private readonly capabilities: Capabilities,
    private readonly runtime: Runtime,
  ) {}

  /** @throws LockDoneError if the work is done; LockUnavailableError if that is unknown, after the ttl at the latest */
  async refuseDone(keys: Keys, work: string, settings: MarkSettings): Promise<void> {
    if (await this.isDone(keys, work, settings)) throw new LockDoneError(keys[0], work);
  }

  /** @throws LockUnavailableError if it is unknown, after the ttl at the latest */
  async isDone(keys: Keys, work: string, settings: MarkSettings): Promise<boolean> {
    this.capabilities.require('marks');
    try {
      return await withTimeout(this.#findInBothSpellings(keys, work, settings), settings.ttlMs, this.runtime.timers);
    } catch (error) {
      throw toUnavailableError(keys[0], error);
    }
  }

  /**
   * Marks the work of a held lock as done. While the store does not answer, tries again for the ttl of the lock.
   * @returns false if the lock is not held any more
   * @throws LockUnavailableError if the store has not confirmed the mark
   */
  async add(lock: StoredLock, work: string, settings: LockSettings): Promise<boolean> {
    const { keys, ttlMs } = lock;
    const { clock } = this.runtime;
    const giveUpAt = clock.monotonic() + ttlMs;
    for (let failures = 0; ; failures++) {
      try {
        return await withTimeout(this.#writeMarks(lock, work, settings), ttlMs, this.runtime.timers);
      } catch (cause) {
        const error = toUnavailableError(keys[0], cause);
        if (lock.hasEnded) return false;
        if (isPermanent(error) || clock.monotonic() >= giveUpAt) throw error;
      }
      await pause(this.runtime, Math.min(BACKOFF.pauseMs(failures), ttlMs / RETRIES_PER_TTL));
    }
  }

  async #findInBothSpellings(keys: Keys, work: string, settings: MarkSettings): Promise<boolean> {
    const { former } = settings;
    if (!former) return this.#findMarks(keys, work, settings);
    const [isDone, wasDone] = await Promise.all([
      this.#findInSpelling(keys, work, settings, 'current'),
      this.#findInSpelling(former.keys, former.once ?? work, settings, 'former'),
    ]);
    return isDone || wasDone;
  }

  async #findInSpelling(
    keys: Keys,
    work: string,
    settings: MarkSettings,
    spelling: 'current' | 'former',
  ): Promise<boolean> {
    const isDone = await this.#findMarks(keys, work, settings);
    if (!isDone || !isAmbiguous(keys, work)) return isDone;
    const isCurrent = await this.capabilities.require('marks').isDone(keys[0], markOf(work, 'current spelling'));
    return isCurrent === (spelling === 'current');
  }

  async #findMarks(keys: Keys, work: string, { usesFirstKeyOnly }: MarkSettings): Promise<boolean> {
    const has = (mark: string): Promise<boolean> => this.capabilities.require('marks').isDone(keys[0], mark);
    if (usesFirstKeyOnly) return has(work);
    if (keys.length > 1 && (await has(markOf(work, keys)))) return true;
    if (!(await has(work))) return false;
    const [ofSeveral, ofFirstKey] = await Promise.all([has(markOf(work, 'several')), has(markOf(work, [keys[0]]))]);
    return ofFirstKey ? keys.length === 1 : !ofSeveral;
  }

  /** The plain mark comes last, because `inspect` shows the last one. */
  async #writeMarks(
    { keys, owner, owners, ttlMs }: StoredLock,
    work: string,
    settings: LockSettings,
  ): Promise<boolean> {
    const write = (mark: string, extraMs = 0): Promise<boolean> =>
      this.capabilities
        .require('marks')
        .markDone(keys[0], owners?.[0] ?? owner, mark, settings.rememberForMs + extraMs);
    const writeWithAliases = (mark: string, extraMs = 0): Promise<boolean> =>
      allTrue([...(settings.aliases ?? []).map((alias) => write(alias)), write(mark, extraMs)]);
    if (isAmbiguous(keys, work)) {
      const names = [work, ...(settings.aliases ?? [])];
      if (!(await allTrue(names.map((name) => write(markOf(name, 'current spelling'), ttlMs))))) return false;
    }
    if (settings.usesFirstKeyOnly) return writeWithAliases(work);
    const exactMark = markOf(work, keys);
    const extraMs = keys.length === 1 ? overlapMs(settings.rememberForMs) : 0;
    const isOwner = await writeWithAliases(exactMark, extraMs).catch(async (error: unknown) => {
      // A store can have a mark that it can't confirm, as Redis does while a replica is down. One key needs both marks.
      if (keys.length === 1 && (await this.capabilities.require('marks').isDone(keys[0], exactMark))) {
        // A node that has missed the exact mark may have reconnected, and must not get only the plain one.
        await allTrue([write(exactMark, extraMs), write(work)]);
      }
      throw error;
    });
    if (!isOwner) return false;
    if (keys.length === 1) return write(work);
    // An existing plain mark belongs to other work, and must keep its time.
    if (await this.capabilities.require('marks').isDone(keys[0], work)) return true;
    return (await write(markOf(work, 'several'), ttlMs)) && write(work);
  }
}

/** Whether one call can have these names now, and another one has had them: `a%3Ab` has been the spelling of `a:b`. */
function isAmbiguous(keys: Keys, work: string): boolean {
  return ESCAPE.test(work) || keys.some((key) => ESCAPE.test(key));
}

/** Stays below the limit for names, and begins like the name of the work, because `inspect` can show it. */
export function markOf(work: string, keys: Keys | 'several' | 'current spelling'): string {
  return `${[...work].slice(0, 64).join('')} #${hash('sha256', JSON.stringify([work, keys])).slice(0, 24)}`;
}

/**
 * How much longer the exact mark of one key lasts than the plain one, which is written a round trip later. It is short,
 * because work under several keys can write a new plain mark meanwhile, and then the exact mark counts again.
 */
function overlapMs(rememberForMs: number): number {
  return Math.min(LONGEST_OVERLAP_MS, Math.ceil(rememberForMs * OVERLAP_SHARE));
}

/**
 * Removes `lastDone` if it is the exact mark of this key. A store reports that mark as the last one only while the plain
 * mark is missing, and then the work does not count as done.
 */
export function withoutLoneExactMark<S extends LockState>(key: string, state: S): S {
  const { lastDone, ...others } = state;
  const work = lastDone?.slice(0, lastDone.lastIndexOf(' #'));
  return work !== undefined && lastDone === markOf(work, [key]) ? (others as S) : state;
}
