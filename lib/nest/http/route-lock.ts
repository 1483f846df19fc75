import { formatDuration } from '../../common/format-duration.js';
import { systemRuntime } from '../../common/runtime.js';
import { leaveUndone } from '../../locks/holding/held-lock.js';
import { LockLoan, type LoanOffer } from '../../locks/holding/lock-loan.js';
import { currentLink, type LockScope } from '../../locks/holding/lock-scope.js';
import { endTurn } from '../../locks/holding/reentry-turns.js';
import type { WithLockOptions } from '../../locks/lock.options.js';
import type { Lock } from '../../locks/lock.js';
import type { LockManager } from '../../manager/lock-manager.js';
import { logger } from '../call-logger.js';
import type { HandlerAttempt } from './handler-attempt.js';
import type { HttpResponse } from './http-response.js';
import type { InterceptorChain } from './interceptor-chain.js';

/** An interceptor may never end, and a client must not be able to keep a key busy by leaving. */
const LONGEST_WAIT_MS = 30_000;

type Keys = string | readonly string[];
type Outcome = PromiseSettledResult<unknown>;
type Work = (lock: Lock) => Promise<unknown>;

/** The call of a `@WithLock` method. */
interface MethodCall {
  readonly manager: LockManager;
  /** Undefined unless the method handles a request. */
  readonly response: HttpResponse | undefined;
  readonly instanceName: string;
}

/** One call of the handler. */
interface Run {
  readonly work: Work;
  readonly attempt: HandlerAttempt;
  readonly resolve: (result: unknown) => void;
  readonly reject: (error: unknown) => void;
}

/**
 * Like `withLock` of the manager. But on a route with interceptors, it settles when `work` has ended, and the lock lasts
 * until they have ended too.
 */
export function withRouteLock(call: MethodCall, keys: Keys, options: WithLockOptions, work: Work): Promise<unknown> {
  const chain = call.response?.interceptors<RouteLock>();
  const attempt = chain?.attempt;
  if (!chain || !attempt) return call.manager.withLock(keys, options, work);
  let run: Run;
  const result = new Promise((resolve, reject) => {
    run = { work, attempt, resolve, reject };
    chain.callStarted(run);
    const acquire = (): void => new RouteLock(call, chain, keys, options, run).acquire();
    const { keptLock } = chain;
    if (!keptLock) acquire();
    else keptLock.releaseBefore(keys, options).then(acquire, acquire).catch(reject);
  });
  return result.finally(() => chain.callEnded(run));
}

/**
 * - `acquiring`: the call waits for the lock.
 * - `working`: the handler runs.
 * - `ended`: the lock is not kept, so the caller of the handler gets the outcome after the release.
 * - `kept`: the interceptors have got the outcome. `resume` continues with the release.
 * - `releasing`: they have ended. It has the outcome that they have got.
 */
type State =
  | { readonly name: 'acquiring' | 'working' | 'ended' }
  | { readonly name: 'kept'; readonly resume: () => void }
  | { readonly name: 'releasing'; readonly outcome: Outcome };

/** The lock of a route with interceptors. Each call of the handler has its own, and so its own signal. */
class RouteLock {
  #state: State = { name: 'acquiring' };
  /** Undefined until the grant, and for a mock of the manager. */
  #scope: LockScope | undefined;
  #released: Promise<void> = Promise.resolve();

  constructor(
    private readonly call: MethodCall,
    private readonly chain: InterceptorChain<RouteLock>,
    private readonly keys: Keys,
    private readonly options: WithLockOptions,
    private readonly run: Run,
  ) {}

  acquire(): void {
    const locked = LockLoan.runOutside(() =>
      this.call.manager.withLock(this.keys, this.options, (lock) => this.#hold(lock)),
    );
    this.#released = Promise.resolve(locked).then(
      (result) => this.run.resolve(result),
      (error: unknown) => {
        const state = this.#state;
        if (state.name === 'acquiring') this.chain.callRefused(error);
        this.run.reject(error);
        // The interceptors have got the error of the handler, and may have handled it.
        if (state.name === 'releasing' && state.outcome.status === 'fulfilled') throw error;
      },
    );
    this.#released.catch(() => undefined);
  }

  /** Resolves when the lock is released. Rejects if it was lost after the interceptors had got the result. */
  release(): Promise<void> {
    if (this.#state.name === 'kept') this.#state.resume();
    // An interceptor can ask for this while the handler still streams its result.
    return this.#state.name === 'releasing' ? this.#released : Promise.resolve();
  }

  /** Like `release`, for a further call of the handler with these keys and options. */
  releaseBefore(keys: Keys, options: WithLockOptions): Promise<void> {
    const isSameWork = JSON.stringify(keys) === JSON.stringify(this.keys) && options.once === this.options.once;
    // An interceptor that catches a failed commit shows that failure only by its retry.
    if (this.#state.name === 'kept' && isSameWork && !this.run.attempt.hasTimedOut) leaveUndone(this.#scope!.handle);
    return this.release();
  }

  async #hold(lock: Lock): Promise<unknown> {
    const { chain } = this;
    const { work, attempt } = this.run;
    const scope = currentLink()?.scope;
    if (scope?.handle === lock) this.#scope = scope;
    const recall = (): Promise<void> => this.release().catch(() => undefined);
    const offer = this.#scope && { scope: this.#scope, recall, hasFailed: false };
    this.#state = { name: 'working' };
    // The interceptors get a stream, or the first value of an Observable, before the work ends.
    attempt.onResult(() => {
      if (offer && this.#state.name === 'working') chain.loan.open(offer);
    });
    let outcome: Outcome;
    try {
      outcome = { status: 'fulfilled', value: await work(lock) };
    } catch (reason) {
      outcome = { status: 'rejected', reason };
      // Its remaining tasks must not run beside a rollback or a retry.
      if (scope?.lock === lock) scope.lock.abortRemainingWork();
      if (offer) offer.hasFailed = true;
    }
    // The next call can get the key, and end, before this one has learned of its release.
    chain.callEnded(this.run);
    // After a loss, the interceptors must get that error in place of the result, so that they roll back.
    if (offer && this.#isValid && chain.needsLock(attempt)) await this.#keep(offer, outcome);
    else {
      this.#state = { name: 'ended' };
      chain.loan.close(offer);
    }
    if (attempt.hasFailed) leaveUndone(lock);
    if (outcome.status === 'rejected') throw outcome.reason;
    return outcome.value;
  }

  /** Passes the outcome to the interceptors. Resolves when they have ended, or have called the handler again. */
  #keep(offer: LoanOffer, outcome: Outcome): Promise<void> {
    const { chain, run } = this;
    // The handler can have re-entered the lock of an interceptor, whose further calls must not wait for that one's end.
    endTurn(offer.scope);
    return new Promise((resolve) => {
      const removeLimit = this.#limitWait();
      const resume = (): void => {
        removeLimit();
        chain.loan.close(offer);
        this.#state = { name: 'releasing', outcome };
        resolve();
      };
      this.#state = { name: 'kept', resume };
      chain.keep(this);
      chain.loan.open(offer);
      if (outcome.status === 'fulfilled') run.resolve(outcome.value);
      else run.reject(outcome.reason);
    });
  }

  /** Returns a function that removes the limit. */
  #limitWait(): () => void {
    const { manager, response, instanceName } = this.call;
    const giveUp = (): void => {
      logger.warn(
        `An interceptor of ${instanceName} has not ended ${formatDuration(LONGEST_WAIT_MS)} after the end of its request, so the lock is released. ` +
          'Let the Observable of each interceptor complete.',
      );
      void this.release();
    };
    let stopTimer: (() => void) | undefined;
    const removeListener = response!.onEnd(() => {
      stopTimer = (manager.context?.runtime ?? systemRuntime).timers.start(giveUp, LONGEST_WAIT_MS);
    });
    return () => {
      removeListener();
      stopTimer?.();
    };
  }

  /** Unlike `held`, this is no check by the work, which a shutdown would answer with the loss of the lock. */
  get #isValid(): boolean {
    return this.#scope?.lock.toJSON().held === true;
  }
}
