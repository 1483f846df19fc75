import { stackOf } from '../../common/redact.js';
import { systemRuntime } from '../../common/runtime.js';
import { createLogger } from '../logger.js';
import { DEFAULT_TIMEOUT_MS, type ApplicationShutdown } from './application-shutdown.js';
import { signalListener } from './signal-listener.js';

const logger = createLogger('DistributedLockModule');

/**
 * Follows the calls of `close()` of one application, and closes the lock store when the last of them has settled. Before
 * Nest 12, a signal and each call run the hooks side by side, and can overtake each other. No call waits for another
 * one without a limit, because a hook of that one may be awaiting it.
 */
export class CloseCalls {
  #running = 0;
  /**
   * - `single`: if the call fails, the store stays open for the hooks of a further attempt.
   * - `last hook failed`: a further attempt closes the store before that hook, which may fail again.
   * - `overlapping`: the last call closes the store, even if it fails.
   * - `closing`: the last step of the shutdown has begun.
   */
  #state: 'single' | 'last hook failed' | 'overlapping' | 'closing' = 'single';
  #signal: string | undefined;
  #cancelLimit: (() => void) | undefined;
  readonly #storeClosed = Promise.withResolvers<void>();

  constructor(private readonly shutdown: ApplicationShutdown) {}

  started(): Promise<void> {
    this.#running++;
    if (this.#running > 1 && this.#state !== 'closing') this.#state = 'overlapping';
    return this.shutdown.begin();
  }

  async reachedLastHook(signal: string | undefined): Promise<void> {
    this.#signal ??= signal;
    await this.shutdown.begin();
    if (this.#state === 'last hook failed' || this.#state === 'closing') await this.#closeStore();
    else await logFailure(this.shutdown.drain());
  }

  async succeeded(signal: string | undefined): Promise<void> {
    this.#running--;
    await (this.#running <= 0 || endsProcess(signal) ? this.#closeStore() : this.#outlastWork());
  }

  async failed(): Promise<void> {
    this.#running--;
    if (this.#running <= 0 && this.#state === 'overlapping') await this.#closeStore();
  }

  async failedInLastHook(): Promise<void> {
    if (this.#state === 'single') this.#state = 'last hook failed';
    await this.failed();
    if (this.#state !== 'last hook failed') await this.#outlastWork();
  }

  /** The caller may end the process next. If locked calls keep arriving, only the closing of the store stops them. */
  async #outlastWork(): Promise<void> {
    this.#limitOtherCalls();
    await logFailure(this.shutdown.drain());
    if (this.#state === 'closing' || this.shutdown.hasTasks) await this.#storeClosed.promise;
  }

  /** A hook that runs twice may never settle, as when it awaits a past event. The store would keep the process alive. */
  #limitOtherCalls(): void {
    if (this.#state !== 'overlapping') return;
    const limitMs = Math.max(DEFAULT_TIMEOUT_MS, this.shutdown.longestTimeoutMs);
    this.#cancelLimit ??= systemRuntime.timers.start(() => void this.#closeStore(), limitMs);
  }

  async #closeStore(): Promise<void> {
    this.#state = 'closing';
    this.#cancelLimit?.();
    await logFailure(this.shutdown.close(this.#signal));
    this.#storeClosed.resolve();
  }
}

/** After its last hook, Nest removes its listener, and sends the signal again. Only a further listener prevents the exit. */
function endsProcess(signal: string | undefined): boolean {
  return signal !== undefined && signalListener().countOthers(signal) <= 1;
}

/** A step of the shutdown that fails must not keep the hooks of the application from running. */
function logFailure(step: Promise<void>): Promise<void> {
  return step.catch((error: unknown) => logger.error(stackOf(error)));
}
