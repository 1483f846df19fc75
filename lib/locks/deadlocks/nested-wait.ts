import { parallelOption } from '../../common/lock-key.js';
import type { Runtime } from '../../common/runtime.js';
import type { HeldLock } from '../holding/held-lock.js';
import { isReleased } from '../holding/reentrancy.js';
import type { LockSettings } from '../lock.options.js';
import type { Keepers } from '../keeping/keepers.js';
import type { KeptKeys } from '../keeping/kept-keys.js';
import { findAwaitingRunners } from '../units/async-stack.js';
import { scopesOf, type LockScope } from '../units/lock-scope.js';
import type { Surroundings } from '../units/surroundings.js';
import type { Tie } from '../units/tie.js';
import { findHandler } from '../units/unit.js';

/** The work that waits for a call. */
export interface AwaitingWork {
  readonly locks: readonly HeldLock[];
  readonly keepers: readonly KeptKeys[];
}

/** The context of the manager, which also identifies it. */
type NestedWaitContext = LockScope['manager'] & {
  readonly runtime: Runtime;
  readonly keepers: Keepers;
  readonly deadlocks: { delete(call: NestedWait): void };
};

const NO_WORK: AwaitingWork = { locks: [], keepers: [] };

/** A call that waits for the store while work around it can have keys. */
export class NestedWait {
  readonly #endsAt: number;
  #hasEnded = false;
  #wake: (() => void) | undefined;
  #proof: PromiseWithResolvers<AwaitingWork> | undefined;
  #stop: ((reason: unknown) => void) | undefined;

  /** @param keys those that it asks the store for */
  constructor(
    private readonly context: NestedWaitContext,
    readonly keys: readonly string[],
    readonly settings: LockSettings,
    private readonly around: Surroundings,
  ) {
    this.#endsAt = context.runtime.clock.monotonic() + settings.waitMs;
  }

  /** The rest of its `wait`. */
  get remainingMs(): number {
    return this.#endsAt - this.context.runtime.clock.monotonic();
  }

  get hasEnded(): boolean {
    return this.#hasEnded;
  }

  /** See `GraphWait`. */
  get cost(): number {
    const handler = findHandler(this.around.units);
    if (!handler?.waitsByDefault) return 0;
    return handler.occupiesWorker ? 1 : 2;
  }

  /** The work around the call, which need not wait for it. This costs no stack trace. */
  get surroundingWork(): AwaitingWork {
    const { awaiting, ties } = this.around;
    return { locks: this.#locksOf(scopesOf(awaiting)), keepers: this.#keysOf(ties.filter(({ canAwait }) => canAwait)) };
  }

  /**
   * Settles like `lock`. The call must await this, because only a function that it awaits can read who awaits the call.
   * @param stop makes `lock` reject
   */
  async follow(lock: Promise<HeldLock>, stop: (reason: unknown) => void): Promise<HeldLock> {
    this.#stop = stop;
    const end = (): void => {
      this.#hasEnded = true;
      this.context.deadlocks.delete(this);
      this.#wake?.();
    };
    lock.then(end, end);
    while (!this.#hasEnded) {
      if (!this.#proof) await new Promise<void>((resolve) => (this.#wake = resolve));
      const proof = this.#proof;
      const work = this.#hasEnded ? NO_WORK : await this.#findAwaitingWork();
      this.#proof = undefined;
      proof?.resolve(work);
    }
    this.#proof?.resolve(NO_WORK);
    return lock;
  }

  /** Resolves with the work that is proven to wait for the call at this moment. */
  prove(): Promise<AwaitingWork> {
    if (this.#hasEnded) return Promise.resolve(NO_WORK);
    this.#proof ??= Promise.withResolvers();
    this.#wake?.();
    return this.#proof.promise;
  }

  fail(error: Error): void {
    this.#stop?.(error);
  }

  async #findAwaitingWork(): Promise<AwaitingWork> {
    const { awaiting, ties } = this.around;
    const isInTrace = await findAwaitingRunners();
    return {
      locks: this.#locksOf(scopesOf(awaiting).filter(({ runner }) => runner && isInTrace(runner))),
      keepers: this.#keysOf(ties.filter((tie) => tie.awaits(isInTrace))),
    };
  }

  #locksOf(scopes: readonly LockScope[]): HeldLock[] {
    const own = scopes.filter(({ manager, handle }) => manager === this.context && !isReleased(handle));
    return own.map(({ lock }) => lock).filter(blocksItsKeys);
  }

  /** Also returns the keys of the units that only lend them. */
  #keysOf(ties: readonly Tie[]): KeptKeys[] {
    const lenders = this.around.awaiting.flatMap((unit) => unit.findLender?.({}) ?? []);
    const keepers = [...ties.map(({ keeper }) => keeper), ...lenders];
    return keepers.filter(({ isOpen }) => isOpen).map((keeper) => this.context.keepers.keptBy(keeper));
  }
}

/** Other holders of readers and slots can free a key too, and the end of its work doesn't free that of a leader. */
export function blocksItsKeys(lock: HeldLock): boolean {
  return parallelOption(lock) === undefined && !lock.isElection && !lock.loss && !lock.hasEnded;
}
