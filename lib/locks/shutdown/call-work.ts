import type { HeldLock } from '../holding/held-lock.js';
import type { AwaitedRequest, Work, WorkGroup } from './work-group.js';

type PendingCall = Required<Pick<Work, 'isNested' | 'refuse'>>;

/** One call for a lock, as a shutdown sees it. A held lock keeps only this in memory, and not the whole call. */
export class CallWork implements Work {
  lock: HeldLock | undefined = undefined;
  group: WorkGroup | undefined = undefined;
  request: AwaitedRequest | undefined = undefined;
  indexInSet = 0;
  /** The call ends with the last of its parts: acquiring, holding the lock, and running the work. */
  #openParts = 0;

  /** @param pending the call, until it has its lock */
  constructor(private pending: PendingCall | undefined) {}

  get isNested(): boolean {
    return this.pending?.isNested === true;
  }

  refuse(): void {
    this.pending?.refuse();
  }

  /** Begins the part that ends when the lock is released or lost. */
  hold(lock: HeldLock): void {
    this.lock = lock;
    this.pending = undefined;
    this.beginPart();
    lock.endPartWhenSettled(this);
  }

  beginPart(): void {
    this.#openParts++;
  }

  endPart(): void {
    if (--this.#openParts === 0) this.group?.remove(this);
  }
}
