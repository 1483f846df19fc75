import type { Keeper } from '../keeping/keeper.js';
import type { Runner } from './runners.js';

/** How a call can reach a keeper. */
export interface TieFacts {
  /** It is an argument of the locked method, or the async context of its library has it. */
  readonly isGiven: boolean;
  /** It is in the event of a listener that the call belongs to. */
  readonly isInEvent: boolean;
  /** The call is inside of its unit, which keeps the keys of all calls. */
  readonly keepsAllKeys: boolean;
  /** Which keeper has begun last in the code that can be waiting for the call. */
  readonly innermost: 'this one' | 'another one' | 'none';
  /** Whether it belongs to code that has only started the call, such as the sender of `emit`. */
  readonly ofSender: 'proven' | 'assumed' | 'no';
  /** Awaits its callback, if the call is inside of one. */
  readonly runner: Runner | undefined;
}

/** What one keeper is to one call. These are the rules of docs/design/architecture.md#what-surrounds-a-call. */
export class Tie {
  constructor(
    readonly keeper: Keeper,
    private readonly facts: TieFacts,
  ) {}

  get isOfSender(): boolean {
    return this.facts.ofSender !== 'no';
  }

  get isSenderAssumed(): boolean {
    return this.facts.ofSender === 'assumed';
  }

  /** Whether the work counts as a part of the keeper before it has used it. */
  get isCertain(): boolean {
    return !this.isOfSender && (this.facts.isGiven || this.facts.keepsAllKeys);
  }

  /** Whether the keeper lends the keys of this call only to calls that have that keeper too. */
  get reservesKeys(): boolean {
    return !this.isOfSender && this.facts.isGiven;
  }

  /** Which of its keys the keeper lends to the call. */
  get lends(): 'all' | 'unreserved' | 'none' {
    const { isGiven, isInEvent, keepsAllKeys, innermost } = this.facts;
    if (this.reservesKeys) return 'all';
    // In a transaction of its own, a listener would read what was there before the commit of its sender.
    if ((isGiven || isInEvent) && innermost !== 'another one') return 'all';
    return !this.isOfSender && (keepsAllKeys || innermost === 'this one') ? 'unreserved' : 'none';
  }

  /** Whether the keeper may be waiting for the call. One without a callback also marks code that runs beside it. */
  get canAwait(): boolean {
    const { isInEvent, innermost, runner } = this.facts;
    return this.isCertain || (!this.isOfSender && (isInEvent || innermost === 'this one' || runner !== undefined));
  }

  /**
   * Whether the keeper is proven to wait for the call.
   * @param isInTrace says whether the async stack trace of the call has a runner
   */
  awaits(isInTrace: (runner: Runner) => boolean): boolean {
    const { isInEvent, runner } = this.facts;
    return this.canAwait && (runner ? isInTrace(runner) : this.isCertain || isInEvent);
  }
}
