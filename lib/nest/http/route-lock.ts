import { AsyncResource } from 'node:async_hooks';
import { formatDuration } from '../../common/format-duration.js';
import { systemRuntime } from '../../common/runtime.js';
import { leaveUndone } from '../../locks/holding/held-lock.js';
import { LockLoan, type LoanOffer } from '../../locks/holding/lock-loan.js';
import { currentLink, runInScope, type Link } from '../../locks/holding/lock-scope.js';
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
  chain.callStarted();
  const result = new Promise((resolve, reject) => {
    const run: Run = { work, attempt, resolve, reject };
    const acquire = (): void => new RouteLock(call, chain, keys, options, run).acquire();
    const { keptLock } = chain;
    if (!keptLock) acquire();
    else if (!keptLock.repeat(keys, options, run)) keptLock.release().then(acquire, acquire).catch(reject);
  });
  return result.finally(() => chain.callEnded());
}

/**
 * - `acquiring`: the call waits for the lock.
 * - `working`: the handler runs. Unless the lock is kept then, its caller gets the outcome after the release.
 * - `kept`: the interceptors have got the outcome. `resume` continues with a further run, or with the release.
 * - `releasing`: they have ended. It has the outcome that they have got.
 */
type State =
  | { readonly name: 'acquiring' | 'working' }
  | { readonly name: 'kept'; readonly resume: (next?: Run) => void }
  | { readonly name: 'releasing'; readonly outcome: Outcome };

/** The lock of a route with interceptors. An interceptor that retries the handler gets the same lock again. */
class RouteLock {
  #state: State = { name: 'acquiring' };
  /** The latest run, whose outcome decides about the marker of `once`. */
  #run: Run;
  /** Undefined until the grant, and for a mock of the manager. */
  #link: Link | undefined;
  #released: Promise<void> = Promise.resolve();

  constructor(
    private readonly call: MethodCall,
    private readonly chain: InterceptorChain<RouteLock>,
    private readonly keys: Keys,
    private readonly options: WithLockOptions,
    run: Run,
  ) {
    this.#run = run;
  }

  acquire(): void {
    const locked = LockLoan.runOutside(() =>
      this.call.manager.withLock(this.keys, this.options, (lock) => this.#hold(lock)),
    );
    this.#released = Promise.resolve(locked).then(
      (result) => this.#run.resolve(result),
      (error: unknown) => {
        const state = this.#state;
        if (state.name === 'acquiring') this.chain.callRefused(error);
        this.#run.reject(error);
        // The interceptors have got the error of the handler, and may have handled it.
        if (state.name === 'releasing' && state.outcome.status === 'fulfilled') throw error;
      },
    );
    this.#released.catch(() => undefined);
  }

  /** Resolves when the lock is released. Rejects if it was lost after the interceptors had got the result. */
  release(): Promise<void> {
    if (this.#state.name === 'kept') this.#state.resume();
    // A repeated run can outlast an interceptor that has given up on it.
    return this.#state.name === 'releasing' ? this.#released : Promise.resolve();
  }

  /** Returns whether `run` repeats the work of this lock, and can run under it. */
  repeat(keys: Keys, options: WithLockOptions, run: Run): boolean {
    const [state, link] = [this.#state, this.#link];
    const isSameWork = JSON.stringify(keys) === JSON.stringify(this.keys) && options.once === this.options.once;
    if (state.name !== 'kept' || !link?.scope || !isSameWork || this.#run.attempt.hasTimedOut) return false;
    const { lock, handle } = link.scope;
    const canMark = options.once === undefined || lock.awaitsMark;
    // An interceptor that catches a failed commit shows that failure only by its retry.
    if (!canMark || !this.#isValid || options.signal?.aborted || (handle === lock && lock.isReentered)) {
      leaveUndone(handle);
      return false;
    }
    // The run needs the async context of its own call, which can have a new transaction.
    const work = AsyncResource.bind(() => LockLoan.runOutside(() => runInScope(link, run.work)));
    state.resume({ ...run, work });
    return true;
  }

  async #hold(lock: Lock): Promise<unknown> {
    const link = currentLink();
    if (link?.scope?.handle === lock) this.#link = link;
    const offer = this.#link?.scope && { scope: this.#link.scope, recall: () => this.release().catch(() => undefined) };
    this.#state = { name: 'working' };
    let outcome: Outcome;
    let run: Run;
    do {
      run = this.#run;
      // The interceptors get a stream, or the first value of an Observable, before the work ends.
      run.attempt.onResult(() => {
        if (offer && link?.scope) this.chain.loan.open(offer);
      });
      try {
        outcome = { status: 'fulfilled', value: await run.work(lock) };
      } catch (reason) {
        outcome = { status: 'rejected', reason };
      }
      // After a loss, the interceptors must get that error in place of the result, so that they roll back.
      if (offer && this.#isValid && this.chain.needsLock(run.attempt)) await this.#keep(offer, outcome);
      else this.chain.loan.close(offer);
    } while (this.#run !== run);
    if (run.attempt.hasFailed) leaveUndone(lock);
    if (outcome.status === 'rejected') throw outcome.reason;
    return outcome.value;
  }

  /** Passes the outcome to the interceptors. Resolves when they have ended, or have called the handler again. */
  #keep(offer: LoanOffer, outcome: Outcome): Promise<void> {
    const { chain } = this;
    return new Promise((resolve) => {
      const removeLimit = this.#limitWait();
      const resume = (next?: Run): void => {
        removeLimit();
        chain.loan.close(offer);
        // The transaction of an interceptor has ended, so the outcome of the last run decides about the marker.
        offer.scope.claim = 'own';
        this.#state = next ? { name: 'working' } : { name: 'releasing', outcome };
        this.#run = next ?? this.#run;
        resolve();
      };
      this.#state = { name: 'kept', resume };
      chain.keep(this);
      chain.loan.open(offer);
      if (outcome.status === 'fulfilled') this.#run.resolve(outcome.value);
      else this.#run.reject(outcome.reason);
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
    return this.#link?.scope?.lock.toJSON().held === true;
  }
}
