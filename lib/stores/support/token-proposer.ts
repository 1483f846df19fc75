import type { Runtime } from '../../common/runtime.js';
import { isFromFuture, timeOfToken, TOKENS_PER_MS } from '../../common/token-time.js';

/** Proposes the next token of any key. The store raises a proposal that is not above the last token of its key. */
export class TokenProposer {
  #lastProposal = 0;
  #floor = 0;
  /** How far proposals are ahead of the clock, in µs. */
  #lead = 0;

  /** @param onClockSetBack called if earlier proposals turn out to lie in the future */
  constructor(
    private readonly runtime: Runtime,
    private readonly onClockSetBack?: () => void,
  ) {}

  /** Makes all further proposals higher than `token`, and `lead` µs higher than the clock. */
  proposeAbove(token: number, lead = this.#lead): void {
    this.#floor = Math.max(this.#floor, token);
    this.#lead = lead;
  }

  /** Makes further proposals higher than a token that the store has raised, unless it lies in the future. */
  granted(token: number): void {
    if (!isFromFuture(token, this.runtime.clock.wall())) this.#lastProposal = Math.max(this.#lastProposal, token);
  }

  /** Returns the clock in µs, with random digits below the ms, so that two processes rarely propose the same token. */
  propose(): number {
    const { clock, random } = this.runtime;
    const micros = Math.floor(clock.wall()) * TOKENS_PER_MS + Math.floor(random.fraction() * TOKENS_PER_MS);
    const lowest = Math.max(this.#floor + 1, micros + this.#lead);
    // Proposals rise even if the clock is set back a little, because a store without data can't correct them. After a
    // clock that was far ahead, that would move the tokens of all keys into the future.
    if (isFromFuture(this.#lastProposal, timeOfToken(lowest))) {
      this.#lastProposal = 0;
      this.onClockSetBack?.();
    }
    return (this.#lastProposal = Math.max(this.#lastProposal + 1, lowest));
  }
}
