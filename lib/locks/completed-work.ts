import { hash } from 'node:crypto';
import { Backoff } from '../common/backoff.js';
import { isPermanent, toUnavailableError, type LockUnavailableError } from '../common/errors.js';
import { failureBehind } from '../common/node-failure.js';
import { allTrue, pause, withTimeout } from '../common/promises.js';
import { type Runtime } from '../common/runtime.js';
import type { Capabilities } from '../stores/capabilities.js';
import type { LockState } from '../stores/lock-store.js';
import type { Mark } from '../stores/support/marked-grant.js';
import { keysOfWork } from './key-spellings.js';
import type { LockSettings } from './lock.options.js';
import { ownerOf, type StoredLock } from './holding/store-client.js';

/** The key stays taken meanwhile, so a lost answer must not delay its release for long. */
const BACKOFF = new Backoff(50, 1000);
const RETRIES_PER_TTL = 20;
const LONGEST_OVERLAP_MS = 1000;
const OVERLAP_SHARE = 0.01;
const LONGEST_START = 64;
const ESCAPE = /%[\dA-F]{2}/;

type Keys = StoredLock['keys'];
/** Whether the first key has a mark, by its name. `isDone` asks the store only for the others, and adds them. */
export type KnownMarks = Map<string, boolean>;
type MarkSettings = Pick<LockSettings, 'ttlMs' | 'usesFirstKeyOnly' | 'former' | 'spellings'> & {
  readonly known?: KnownMarks | undefined;
};

/**
 * Which named pieces of work are done: the option `once`.
 *
 * The holder marks its work as done while it still holds the key: in one step with the release, or else the store
 * confirms the mark first. The next holder looks for the mark with its grant, or after it. So it can't miss the mark.
 *
 * All marks are stored under the first key of the lock:
 * - The plain mark has the name of the work. Without the others, it counts for all sets of keys.
 * - The exact mark names the work and all its keys.
 * - The mark `several` says that the plain mark comes from a lock on several keys, which has an exact one.
 * - The mark `current spelling` tells the marks of a name with an escape from those that releases up to 0.9.5 have
 *   stored for another name.
 *
 * A new plain mark must not count for other sets of keys. So the exact mark or `several` is written before it, and
 * expires after it.
 */
export class CompletedWork {
  constructor(
    private readonly capabilities: Capabilities,
    private readonly runtime: Runtime,
  ) {}

  /** @throws LockUnavailableError if it is unknown, after the ttl at the latest */
  async isDone(keys: Keys, work: string, settings: MarkSettings): Promise<boolean> {
    this.capabilities.require('marks');
    try {
      const finding = this.#findInBothSpellings(keysOfWork(keys, settings), work, settings);
      return await withTimeout(finding, settings.ttlMs, this.runtime.timers);
    } catch (error) {
      throw toUnavailableError(keys[0], error);
    }
  }

  /**
   * Marks the work of a held lock as done. While the store does not answer, tries again for the ttl of the lock.
   * @param keys those of the work, if it has borrowed them from `lock`
   * @param onRepeat called before the requests that follow a failed one
   * @returns false if the lock is not held any more
   * @throws LockUnavailableError if the store has not confirmed the mark
   */
  add(
    lock: StoredLock,
    work: string,
    settings: LockSettings,
    keys = lock.keys,
    onRepeat?: () => void,
  ): Promise<boolean> {
    return this.writeForTtl(
      lock,
      () => this.#writeMarks(keys, ownerOf(lock, keys[0]), work, settings, onRepeat),
      onRepeat,
    );
  }

  /** Repeats a request that writes marks, under the rules of `add`. */
  async writeForTtl(
    lock: Pick<StoredLock, 'keys' | 'ttlMs' | 'hasEnded'>,
    write: () => Promise<boolean>,
    onRepeat?: () => void,
  ): Promise<boolean> {
    const { keys, ttlMs } = lock;
    const { clock } = this.runtime;
    const giveUpAt = clock.monotonic() + ttlMs;
    for (let failures = 0; ; failures++) {
      try {
        return await withTimeout(write(), ttlMs, this.runtime.timers);
      } catch (cause) {
        const error = toUnavailableError(keys[0], cause);
        if (lock.hasEnded) return false;
        if (isPermanent(error) || isClosed(error) || clock.monotonic() >= giveUpAt) throw error;
      }
      onRepeat?.();
      await pause(this.runtime, Math.min(BACKOFF.pauseMs(failures), ttlMs / RETRIES_PER_TTL));
    }
  }

  async #findInBothSpellings(keys: Keys, work: string, settings: MarkSettings): Promise<boolean> {
    const { former } = settings;
    if (!former) return this.#findMarks(keys, work, settings);
    const [isDone, wasDone] = await Promise.all([
      this.#findInSpelling(keys, work, settings, 'current'),
      this.#findInSpelling(former.keys, former.once ?? work, { ...settings, known: undefined }, 'former'),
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
    const isCurrent = await this.#has(keys[0], markOf(work, 'current spelling'), settings.known);
    return isCurrent === (spelling === 'current');
  }

  async #findMarks(keys: Keys, work: string, { usesFirstKeyOnly, known }: MarkSettings): Promise<boolean> {
    const has = (mark: string): Promise<boolean> => this.#has(keys[0], mark, known);
    if (usesFirstKeyOnly) return has(work);
    if (keys.length > 1 && (await has(markOf(work, keys)))) return true;
    if (!(await has(work))) return false;
    const exactOfFirstKey = markOf(work, [keys[0]]);
    if (known?.get(exactOfFirstKey)) return keys.length === 1;
    const several = markOf(work, 'several');
    if (keys.length > 1 && known?.get(several)) return false;
    // A release can leave its marks on one node of several. If that node failed after it has shown the plain mark, that
    // mark would seem to be alone. So it is read again, in one request with the others.
    const [ofSeveral, ofFirstKey, hasPlain] = await this.#readTogether(keys[0], [several, exactOfFirstKey, work]);
    return ofFirstKey ? keys.length === 1 : !ofSeveral && hasPlain!;
  }

  #readTogether(key: string, marks: readonly string[]): Promise<boolean[]> {
    const store = this.capabilities.require('marks');
    const read = (): Promise<boolean>[] => marks.map((mark) => store.isDone(key, mark));
    return Promise.all(store.batch ? store.batch(read) : read());
  }

  async #has(key: string, mark: string, known: KnownMarks | undefined): Promise<boolean> {
    const exists = known?.get(mark) ?? (await this.capabilities.require('marks').isDone(key, mark));
    known?.set(mark, exists);
    return exists;
  }

  async #writeMarks(
    lockedKeys: Keys,
    owner: string,
    work: string,
    settings: LockSettings,
    onRepeat?: () => void,
  ): Promise<boolean> {
    const keys = keysOfWork(lockedKeys, settings);
    const store = this.capabilities.require('marks');
    const write = (marks: readonly Mark[]): Promise<boolean> =>
      allTrue(marks.map(({ name, rememberForMs }) => store.markDone(keys[0], owner, name, rememberForMs)));
    const { spelling, own, plain } = planMarks(keys, work, settings);
    if (spelling.length > 0 && !(await write(spelling))) return false;
    const isOwner = await write(own).catch(async (error: unknown) => {
      // A silent store would let the next request run into a second timeout.
      onRepeat?.();
      const exact = own.at(-1)!;
      // A store can have a mark that it can't confirm, as Redis does while a replica is down. One key needs both marks.
      if (keys.length === 1 && plain.length > 0 && (await store.isDone(keys[0], exact.name))) {
        // A node that has missed the exact mark may have reconnected, and must not get only the plain one.
        await write([exact, ...plain]);
      }
      throw error;
    });
    if (!isOwner || plain.length === 0) return isOwner;
    if (keys.length > 1 && (await store.isDone(keys[0], work))) return true;
    for (const mark of plain) if (!(await write([mark]))) return false;
    return true;
  }
}

/** The marks of one piece of work, in the order of their writes. The plain mark comes last, because `inspect` shows that. */
export interface MarkPlan {
  readonly spelling: readonly Mark[];
  /** The aliases, and then the mark that belongs to this work alone. */
  readonly own: readonly Mark[];
  /** Several keys leave these out if the plain mark exists. It belongs to other work, and must keep its time. */
  readonly plain: readonly Mark[];
}

export function planMarks(lockedKeys: Keys, work: string, settings: LockSettings): MarkPlan {
  const keys = keysOfWork(lockedKeys, settings);
  const { rememberForMs, ttlMs, aliases = [] } = settings;
  const mark = (name: string, extraMs = 0): Mark => ({ name, rememberForMs: rememberForMs + extraMs });
  const ambiguous = isAmbiguous(keys, work) ? [work, ...aliases] : [];
  const spelling = ambiguous.map((name) => mark(markOf(name, 'current spelling'), ttlMs));
  const ofAliases = aliases.map((alias) => mark(alias));
  if (settings.usesFirstKeyOnly) return { spelling, own: [...ofAliases, mark(work)], plain: [] };
  const exact = mark(markOf(work, keys), keys.length === 1 ? overlapMs(rememberForMs) : 0);
  const several = keys.length === 1 ? [] : [mark(markOf(work, 'several'), ttlMs)];
  return { spelling, own: [...ofAliases, exact], plain: [...several, mark(work)] };
}

function isClosed({ causes }: LockUnavailableError): boolean {
  return causes.some((cause) => failureBehind(cause).kind === 'store-closed');
}

/** Whether one call can have these names now, and another one has had them: `a%3Ab` has been the spelling of `a:b`. */
function isAmbiguous(keys: Keys, work: string): boolean {
  return ESCAPE.test(work) || keys.some((key) => ESCAPE.test(key));
}

/** Stays below the limit for names, and begins like the name of the work, because `inspect` can show it. */
export function markOf(work: string, keys: Keys | 'several' | 'current spelling'): string {
  const start = work.length > LONGEST_START ? [...work].slice(0, LONGEST_START).join('') : work;
  return `${start} #${hash('sha256', JSON.stringify([work, keys])).slice(0, 24)}`;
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
