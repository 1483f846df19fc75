import { inspect } from 'node:util';
import type { Duration } from '../common/duration.js';
import { LockLostError, LockOptionsError, LockShutdownError } from '../common/errors.js';
import { toKeys } from '../common/lock-key.js';
import { pause } from '../common/promises.js';
import { fullMessageOf, quote, stackOf } from '../common/redact.js';
import type { Keys } from './acquiring/acquirer.js';
import { ElectionFailures } from './election-failures.js';
import type { HeldLock } from './holding/held-lock.js';
import type { LockCallContext } from './lock-call-context.js';
import { LockCall } from './lock-call.js';
import { findScope } from './units/lock-scope.js';
import { runInUnit } from './units/unit.js';
import type { Lock } from './lock.js';
import { toElectionSettings, type LockSettings } from './lock.options.js';
import { ReentrantLock } from './holding/reentrancy.js';

/** Options of `elect` and `@LeaderElection`. */
export interface LeaderElectionOptions {
  /**
   * How long the key stays locked if the leader crashes or loses its connection. Then another instance becomes the
   * leader. With a shorter ttl, a shorter pause of the process is enough to lose the leadership. Default: the ttl in
   * `defaults` of the module, or else 30 s. A number means seconds.
   */
  readonly ttl?: Duration;
  /** A name for this election in events, metrics and traces, which don't contain keys. Default: none. */
  readonly label?: string;
}

/** What an instance does when it becomes the leader. */
export interface OnLeadershipAcquired {
  /**
   * Starts the work of the leader. The returned promise can take as long as the leadership. If it rejects, the instance
   * steps down, so that another one can become the leader. If it resolves, the instance stays the leader.
   * @param lock The lock of the leader. Its `signal` aborts when the leadership ends, and `release()` steps down.
   */
  onLeadershipAcquired(lock: Lock): unknown;
}

/** What an instance does when it is no longer the leader. */
export interface OnLeadershipLost {
  /**
   * Called when the leadership ends, also if `onLeadershipAcquired` has failed. If that method still runs, this one is
   * called again after it, to stop what it has started meanwhile. If the instance steps down, for example at its
   * shutdown, the next leader starts only when the returned promise has settled. After one ttl, or in a shutdown after
   * its timeout, the lock is not renewed any more.
   * @param lock The lock of the leader. Its `loss` is undefined if the instance steps down.
   */
  onLeadershipLost(lock: Lock): unknown;
}

/** The methods that an election calls. `onLeadershipLost` is optional, because the signal of the lock also aborts. */
export type LeaderCallbacks = OnLeadershipAcquired & Partial<OnLeadershipLost>;

/** The participation of this process in an election. */
export interface Election {
  /** Whether this process is the leader, as far as it knows. As with `Lock.held`, another one can believe the same. */
  readonly isLeader: boolean;
  /**
   * Leaves the election, and steps down if this process is the leader. Resolves when both callbacks have ended and the
   * key is free. In a callback of the leader, it resolves immediately.
   */
  stop(): Promise<void>;
}

/** Waiting instances are woken, or ask for the key at least once a second. So one of them gets it within this time. */
const STEP_DOWN_PAUSE_MS = 1200;

/** Waits for the key, leads until the lock is lost or this process steps down, and waits again. */
export class LeaderElector implements Election {
  readonly #keys: Keys;
  readonly #settings: LockSettings;
  readonly #callbacks: LeaderCallbacks;
  readonly #context: LockCallContext;
  readonly #stopped = new AbortController();
  readonly #ended: Promise<void>;
  readonly #failures: ElectionFailures;
  #lock: LeaderLock | undefined;

  /**
   * @param takesPart false for a process that stays out. Its election is stopped from the beginning.
   * @throws LockOptionsError for an invalid key, option or callback; LockShutdownError.
   */
  constructor(
    key: string,
    options: LeaderElectionOptions | undefined,
    callbacks: LeaderCallbacks,
    context: LockCallContext,
    takesPart: boolean,
  ) {
    const { defaults, shutdown } = context;
    this.#callbacks = callbacks;
    this.#context = context;
    this.#keys = toKeys(key);
    this.#settings = { ...toElectionSettings(options, defaults), signal: this.#stopped.signal };
    if (typeof callbacks?.onLeadershipAcquired !== 'function') {
      const remedy = 'it has no method onLeadershipAcquired(lock); add it.';
      throw new LockOptionsError('participant of a leader election', callbacks, remedy);
    }
    if (shutdown.hasStarted) throw new LockShutdownError(key);
    this.#failures = new ElectionFailures(key, context);
    if (!takesPart) this.#stopped.abort();
    shutdown.services.add(this);
    this.#ended = this.#run().finally(() => shutdown.services.delete(this));
  }

  get isLeader(): boolean {
    return this.#lock !== undefined && this.#lock.held && !this.#lock.signal.aborted;
  }

  get label(): string | undefined {
    return this.#settings.label;
  }

  /** Whether this process fails as the leader again and again. */
  get isFailing(): boolean {
    return this.#failures.areRepeated;
  }

  stop(): Promise<void> {
    const isCallback = findScope(({ handle }) => handle === this.#lock) !== undefined;
    this.#stopped.abort();
    if (isCallback) void this.#lock?.release();
    else this.#lock?.interrupt();
    // A callback that waits for its own end would never end.
    return isCallback ? Promise.resolve() : this.#ended;
  }

  /** For loggers. */
  toJSON(): object {
    return { key: this.#keys[0], isLeader: this.isLeader };
  }

  [inspect.custom](): object {
    return this.toJSON();
  }

  async #run(): Promise<void> {
    const { signal } = this.#stopped;
    const { runtime } = this.#context;
    while (!signal.aborted) {
      const startedAt = runtime.clock.monotonic();
      try {
        // While the store is unavailable, this waits, and the store logs the outage.
        const call = new LockCall(this.#context, this.#keys, this.#settings);
        if ((await call.acquire((lock) => this.#startTerm(call, lock as HeldLock, startedAt))) === 'ended') {
          this.#failures.clear();
          if (!this.#lock!.loss && !signal.aborted) await pause(runtime, STEP_DOWN_PAUSE_MS, signal);
          continue;
        }
      } catch (error) {
        if (!signal.aborted) this.#failures.log(fullMessageOf(error as Error), startedAt);
      }
      if (!signal.aborted) await pause(runtime, this.#failures.count(startedAt), signal);
    }
  }

  /** Leads in the scope of the lock, and releases the lock at the end. */
  async #startTerm(call: LockCall, heldLock: HeldLock, startedAt: number): Promise<'ended' | 'failed'> {
    // A listener of the event `granted` can have stopped the election.
    if (this.#stopped.signal.aborted) return heldLock.release().then(() => 'failed');
    const lock = (this.#lock = new LeaderLock(heldLock));
    const unit = call.openUnit(lock);
    const term = runInUnit(unit, () => this.#lead(lock, startedAt)).finally(() => {
      unit.end();
      return heldLock.release();
    });
    // The callbacks can still run after a loss of the lock.
    this.#context.shutdown.waitFor(term);
    return term;
  }

  /** Resolves when the leadership and both callbacks have ended, with `failed` if `onLeadershipAcquired` has failed. */
  async #lead(lock: LeaderLock, startedAt: number): Promise<'ended' | 'failed'> {
    const { runtime, log, shutdown } = this.#context;
    const { signal } = lock;
    let outcome: 'ended' | 'failed' = 'ended';
    log.info(`This instance is now the leader for ${quote(lock.key)} (token ${lock.fencingToken}).`);
    let isWorking = true;
    const work = async (): Promise<void> => {
      try {
        const result = this.#callbacks.onLeadershipAcquired(lock) as Partial<PromiseLike<unknown>> | undefined;
        if (typeof result?.then === 'function') await (result as PromiseLike<unknown>);
      } finally {
        isWorking = false;
      }
    };
    const stopWork = async (): Promise<void> => {
      try {
        await this.#callbacks.onLeadershipLost?.(lock);
      } catch (error) {
        log.warn(describeFailure('onLeadershipLost', error));
      }
    };
    const leading = work().catch((error: unknown) => {
      if (lock.isInterruption(error)) {
        if (!lock.isAbortOrLoss(error)) log.warn(describeLateError(lock, error));
        return;
      }
      outcome = 'failed';
      const failure = describeFailure('onLeadershipAcquired', error);
      if (this.#stopped.signal.aborted) log.warn(failure);
      else this.#failures.log(failure, startedAt);
      void lock.release();
    });
    if (!signal.aborted) await new Promise((resolve) => signal.addEventListener('abort', resolve, { once: true }));
    let running: keyof LeaderCallbacks = 'onLeadershipLost';
    const stopTimer = runtime.timers.start(() => {
      // A shutdown gives the leader its own timeout, and ends the lock after that.
      if (shutdown.hasStarted) return;
      log.warn(describeUnfinishedWork(lock, running));
      lock.outer.abort('max-hold');
    }, this.#settings.ttlMs);
    const endsLate = isWorking;
    await stopWork();
    running = 'onLeadershipAcquired';
    // Otherwise, the work of two leaders could overlap.
    await leading;
    running = 'onLeadershipLost';
    // The work may have started a consumer since the first call.
    if (endsLate) await stopWork();
    stopTimer();
    return outcome;
  }
}

/** The lock that the callbacks of a leader get. Its signal also aborts when the leader steps down. */
class LeaderLock extends ReentrantLock {
  readonly #leadership = new AbortController();
  #isReleasedByLeader = false;

  constructor(lock: HeldLock) {
    super(lock);
    const onLoss = (): void => this.#leadership.abort(lock.signal.reason);
    if (lock.signal.aborted) onLoss();
    else lock.signal.addEventListener('abort', onLoss, { once: true });
  }

  override get signal(): AbortSignal {
    return this.#leadership.signal;
  }

  /** Ends the leadership. The key stays locked until `onLeadershipLost` has ended. */
  override async release(): Promise<boolean> {
    const wasLeader = this.held && !this.signal.aborted;
    this.#isReleasedByLeader ||= wasLeader;
    this.#leadership.abort();
    return wasLeader;
  }

  /** Ends the leadership from outside of the callbacks. */
  interrupt(): void {
    this.#leadership.abort();
  }

  /**
   * Whether the work has thrown this because its leadership has ended. Interrupted work can fail in any way. But work
   * that has released the lock itself, as in a `finally` block, may have failed before.
   */
  isInterruption(error: unknown): boolean {
    if (!this.signal.aborted) return false;
    return !this.#isReleasedByLeader || isAbortError(error);
  }

  /** Whether the error says only that this leadership has ended. */
  isAbortOrLoss(error: unknown): boolean {
    if (error instanceof LockLostError) return error.key === this.key;
    const { code, config } = Object(error) as { code?: unknown; config?: { signal?: AbortSignal } };
    // axios has this code for each cancelled request, also for a last save with its own timeout.
    if (code === 'ERR_CANCELED') return this.signal.aborted && config?.signal?.reason === this.signal.reason;
    if (!isAbortError(error)) return false;
    // Node.js passes the reason of the signal as the cause. For a last save, that can be its own timeout.
    return error.cause === undefined || error.cause === this.signal.reason || isAbortError(error.cause);
  }
}

function isAbortError(error: unknown): error is Error {
  return (error as Error | undefined)?.name === 'AbortError';
}

/** Contains the stack of the error, because nobody else logs it. */
function describeFailure(callback: keyof LeaderCallbacks, error: unknown): string {
  return `${callback} has failed: ${stackOf(error)}`;
}

function describeLateError({ key }: Lock, error: unknown): string {
  return (
    `onLeadershipAcquired has thrown after the leadership for ${quote(key)} had ended, which doesn't count as a failure of the leader. ` +
    `If the error only reports the abort, catch it. Otherwise, check for unfinished work. ${stackOf(error)}`
  );
}

function describeUnfinishedWork({ key }: Lock, callback: keyof LeaderCallbacks): string {
  return (
    `This instance is no longer the leader for ${quote(key)}, but its ${callback} still runs after a whole ttl. ` +
    'Its lock is not renewed any more, so another instance can lead at the same time. ' +
    'This one takes part again when the callback has ended. Stop the work when the signal of the lock aborts, or raise `ttl`.'
  );
}
