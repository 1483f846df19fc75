import { RENEWALS_PER_TTL } from '../../common/deadline.js';

/** The calls that have re-entered a lock. They delay the release and the abort that the outer call asks for. */
export class InnerHolders {
  #count = 0;
  /** The number of renewals when the outer call released the lock, if these calls still held it. */
  #outerReleasedAt: number | undefined = undefined;
  #hasOuterFailed = false;

  get isEmpty(): boolean {
    return this.#count === 0;
  }

  /** Whether the last holder has left, after the outer call has released the lock. */
  get isReleaseDue(): boolean {
    return this.isEmpty && this.#outerReleasedAt !== undefined;
  }

  /** Whether one holder is left, after the outer call has released the lock. */
  get isLastAfterOuter(): boolean {
    return this.#count === 1 && this.#outerReleasedAt !== undefined;
  }

  /** Whether the work of the outer call has thrown while these calls still held the lock. */
  get hasOuterFailed(): boolean {
    return this.#hasOuterFailed;
  }

  /** Whether this is the first renewal that comes a whole ttl after the release of the outer call. */
  isOutlivedAt(renewals: number): boolean {
    return this.#outerReleasedAt === renewals - RENEWALS_PER_TTL - 1;
  }

  entered(): void {
    this.#count++;
  }

  left(): void {
    this.#count--;
  }

  outerFailed(): void {
    this.#hasOuterFailed = true;
  }

  outerReleased(renewals: number): void {
    this.#outerReleasedAt ??= renewals;
  }
}
