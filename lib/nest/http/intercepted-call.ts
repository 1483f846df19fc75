import { formatDuration } from '../../common/format-duration.js';
import type { Lock } from '../../locks/lock.js';
import { Keeper } from '../../locks/keeping/keeper.js';
import { findScope } from '../../locks/units/lock-scope.js';
import { runInUnit } from '../../locks/units/unit.js';
import type { LockManager } from '../../manager/lock-manager.js';
import { logger } from '../call-logger.js';
import type { HandlerAttempt } from './handler-attempt.js';
import type { InterceptorChain } from './interceptor-chain.js';
import { onResponseEnd } from '../internals/response-events.js';

/** An interceptor may never end, and a client must not be able to keep a key busy by leaving. */
const LONGEST_WAIT_MS = 30_000;

type Work = (lock: Lock) => Promise<unknown>;

/** The call of a `@WithLock` method. */
interface RouteCall {
  readonly manager: LockManager;
  readonly instanceName: string;
  readonly ignoresLoss: boolean;
}

/** One call of a route handler. It lasts until the interceptors have ended, because they can still commit its work. */
export class InterceptedCall extends Keeper {
  override readonly awaitsRelease = true;
  #state: 'acquiring' | 'working' | 'ended' = 'acquiring';
  /** Set when the interceptors get the result, and so don't know of a later loss. */
  #throwIfLost: (() => void) | undefined;

  /** @param workName is the same for two calls with the same keys and `once` */
  constructor(
    private readonly call: RouteCall,
    private readonly chain: InterceptorChain,
    private readonly attempt: HandlerAttempt,
    private readonly workName: string,
  ) {
    super();
  }

  /** @param withLock must name this keeper in its options */
  async run(withLock: (work: Work) => Promise<unknown>, work: Work): Promise<unknown> {
    const { chain } = this;
    const earlier = chain.callStarted(this);
    let granted: Lock | undefined;
    try {
      if (earlier) await earlier.#endBefore(this);
      const result = await runInUnit(chain.handlerUnit, () => withLock((lock) => this.#work((granted = lock), work)));
      this.#throwIfLost = () => {
        if (granted?.loss && !this.call.ignoresLoss) throw granted.loss.withResult(result);
      };
      return result;
    } catch (error) {
      if (!granted) chain.callRefused(error);
      throw error;
    } finally {
      chain.callEnded(this);
      // With `reuse`, a call can have had its lock without any work, of which the interceptors could commit something.
      if (!granted) void this.end(false);
    }
  }

  /** Resolves when the lock is released. Rejects if it was lost after the interceptors had got the result. */
  async interceptorsEnded(): Promise<void> {
    // The handler can still stream its result.
    if (this.#state !== 'ended') return;
    await this.end(!this.attempt.hasFailed);
    this.#throwIfLost?.();
  }

  async #work(lock: Lock, work: Work): Promise<unknown> {
    const { call, chain, attempt } = this;
    // A mock of the manager has opened no scope.
    const scope = findScope(({ handle }) => handle === lock);
    this.#state = 'working';
    // The interceptors get a stream, or the first value of an Observable, before the work ends.
    attempt.onResult(() => {
      if (!scope || this.#state !== 'working') return;
      call.manager.context.keepers.keptBy(this).lend(scope.lock, scope.group);
      chain.lendFrom(this);
    });
    try {
      return await work(lock);
    } finally {
      this.#state = 'ended';
      // The next call can get the key, and end, before this one has learned of its release.
      chain.callEnded(this);
      if (scope && this.isOpen && chain.needsLock(attempt)) this.#awaitInterceptors();
      else void this.end(!attempt.hasFailed);
    }
  }

  #awaitInterceptors(): void {
    const { manager, instanceName } = this.call;
    const giveUp = (): void => {
      logger.warn(
        `An interceptor of ${instanceName} has not ended ${formatDuration(LONGEST_WAIT_MS)} after the end of its request, so the lock is released. ` +
          'Let the Observable of each interceptor complete.',
      );
      void this.end(!this.attempt.hasFailed);
    };
    const startLimit = (): void => this.onEnd(manager.context.runtime.timers.start(giveUp, LONGEST_WAIT_MS));
    this.onEnd(onResponseEnd(this.chain.response, startLimit));
    this.chain.lendFrom(this);
  }

  /** Each call of the handler has its own lock, and so its own signal and fencing token. */
  #endBefore(next: InterceptedCall): Promise<unknown> | undefined {
    if (this.#state !== 'ended') return undefined;
    // An interceptor that catches a failed commit shows that failure only by its retry.
    const isRepeated = next.workName === this.workName && !this.attempt.hasTimedOut;
    return this.end(!isRepeated && !this.attempt.hasFailed);
  }
}
