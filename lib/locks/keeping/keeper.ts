import { ignoringErrors } from '../../common/passive-reading.js';

/** Work that has ended inside of a keeper, and whose completion marker waits for the outcome of that keeper. */
export interface KeptWork {
  readonly isUndone: boolean;
}

/**
 * What one statement does in a keeper.
 * - `read`: it returns data from the snapshot, if the keeper has one.
 * - `write`: it can change data.
 * - `blind write`: it does that without looking at the snapshot.
 * - `other`: it does neither, as far as its text shows. It can still call a function that writes.
 * - `none`: it is known not to touch the data.
 */
export type Access = 'read' | 'write' | 'blind write' | 'other' | 'none';

export function isWrite(access: Access): boolean {
  return access === 'write' || access === 'blind write';
}

/** What any code has done with a keeper. `unused` and `written` are proven. */
export type Use = 'unused' | 'written' | 'unknown';

/** Says whether a keeper reads the data as they were before a lock that is taken inside of it. */
export interface Snapshot {
  /** Can become true later, if the database answers late. */
  readonly hasSnapshot: boolean;
  /** True if it is known to have sent no statement yet. So its snapshot will be younger than each present lock. */
  readonly isUnused: boolean;
  /** Resolves when `hasSnapshot` is known, or the database takes too long. Never rejects. */
  findLevel(): Promise<void>;
}

/** Locked work, as the keepers around it see it. */
export interface KeeperUser {
  /**
   * Called before each statement that has the async context of the work.
   * @throws LockOptionsError if the statement must not be sent
   */
  used(keeper: Keeper, access: Access): void;
  /** Called when the work guards its writes in this keeper with its fencing token. */
  claimed(keeper: Keeper): void;
  /** Set while it has a key from a keeper that has only started it. */
  readonly loanOfSender: SenderLoan | undefined;
}

/** A key that a listener has borrowed from the open transaction of its sender. */
export interface SenderLoan {
  readonly key: string;
  /** Lets other calls borrow the key, and resolves when that transaction has ended. */
  pause(): Promise<void>;
  /** Resolves when the listener has the key for itself again. */
  resume(): Promise<void>;
}

/** A keeper of another package, such as a transaction. Watching it has a cost, so only a call for a lock does that. */
export interface ObservedKeeper<Watch extends Keeper = Keeper> {
  /** Also true if its package doesn't say it, or has used the same object for a later keeper. */
  readonly isOpen: () => boolean;
  /** Returns the same keeper for all objects that lead to it. Missing if nothing shows its end. */
  readonly watch?: (() => Promise<Watch | undefined> | Watch | undefined) | undefined;
  /** Set if an exclusive lock must last until its end. Returns the error for such a call, if `watch` is missing or throws. */
  readonly refuse?: (key: string) => Error;
}

/** The outcome of a unit that keeps keys beyond their methods, because it can still save or undo their work. */
export class Keeper {
  /**
   * Whether it is certain to end, waits for the release then, and fails if a lock was lost. Any other keeper may never
   * end, and must learn of a loss before it saves the work.
   */
  readonly awaitsRelease: boolean = false;
  #state: 'open' | 'succeeded' | 'failed' = 'open';
  readonly #work: { isUndone: boolean }[] = [];
  readonly #listeners: (() => unknown)[] = [];
  #settled: Promise<unknown> | undefined;

  get isOpen(): boolean {
    return this.#state === 'open';
  }

  get hasSucceeded(): boolean {
    return this.#state === 'succeeded';
  }

  /** Whether it reports each statement to the `KeeperUser`s of the running code. */
  get showsUse(): boolean {
    return false;
  }

  /** Undefined for a keeper that never reads from a snapshot. */
  get snapshot(): Snapshot | undefined {
    return undefined;
  }

  /** How many pieces of work wait for its success to save their markers. */
  get workCount(): number {
    return this.#work.length;
  }

  /** Resolves when the listeners have reacted to the end. Undefined before the end. */
  get settled(): Promise<unknown> | undefined {
    return this.#settled;
  }

  /** After the end, it calls the listener at once. */
  onEnd(listener: () => unknown): void {
    if (this.isOpen) this.#listeners.push(listener);
    else listener();
  }

  /** Returns a function that tells later what any code has done with the keeper from now on. */
  watchUse(): () => Use {
    return () => 'unknown';
  }

  /** Returns a function that tells later whether it has got a change that no statement of the running code shows. */
  watchChanges(): () => Use {
    return () => 'unused';
  }

  workEnded(): KeptWork {
    const work = { isUndone: this.#state === 'failed' };
    this.#work.push(work);
    return work;
  }

  /** Only the first call counts. Resolves when the markers are saved and the keys are free. Never rejects. */
  end(hasSucceeded: boolean): Promise<unknown> {
    if (!this.isOpen) return Promise.resolve(this.#settled);
    this.#state = hasSucceeded ? 'succeeded' : 'failed';
    if (!hasSucceeded) this.undoWorkAfter(0);
    return (this.#settled = Promise.allSettled(this.#listeners.splice(0).map(async (listener) => listener())));
  }

  /** @param count an earlier value of `workCount` */
  protected undoWorkAfter(count: number): void {
    for (const work of this.#work.splice(count)) work.isUndone = true;
  }
}

export function isOpen(keeper: ObservedKeeper): boolean {
  return ignoringErrors(keeper.isOpen) ?? false;
}

/** Resolves with undefined if the keeper has ended, or doesn't show its end. */
export async function watchOf<Watch extends Keeper>(keeper: ObservedKeeper<Watch>): Promise<Watch | undefined> {
  try {
    return await keeper.watch?.();
  } catch {
    return undefined;
  }
}
