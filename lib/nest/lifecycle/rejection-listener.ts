import { config as rxjsConfig } from 'rxjs';
import { nextTick, setImmediate } from '../../common/runtime.js';
import { Applications, processWide } from './process-wide.js';

export interface RejectionHandler {
  /** Returns false to leave the rejection to the process. */
  handle(reason: unknown): boolean;
}

/** Offers unhandled rejections to the applications, and leaves all others as they are without a listener. */
class RejectionListener {
  readonly #handlers = new Applications<RejectionHandler>();
  /** In the other modes, a rejection either doesn't end the process, or is meant to. */
  readonly #isNeeded = readRejectionMode() === 'throw';

  add(handler: RejectionHandler): void {
    this.#handlers.add(handler);
    this.#update();
  }

  delete(handler: RejectionHandler): void {
    this.#handlers.delete(handler);
    this.#update();
  }

  #update(): void {
    this.#stopListening();
    if (this.#isNeeded && this.#handlers.all.length > 0) {
      process.prependListener('unhandledRejection', this.#onRejection);
      rxjsConfig.onUnhandledError ??= this.#onObservableError;
    } else if (rxjsConfig.onUnhandledError === this.#onObservableError) {
      rxjsConfig.onUnhandledError = null;
    }
  }

  #offer(reason: unknown): boolean {
    return this.#handlers.all.some((handler) => handler.handle(reason));
  }

  /** If a subscriber has no callback for errors, rxjs throws them from a timer, which is no rejection. */
  readonly #onObservableError = (error: unknown): void => {
    if (!this.#offer(error)) throw error;
  };

  #stopListening(): void {
    process.off('unhandledRejection', this.#onRejection);
  }

  readonly #onRejection = (reason: unknown): void => {
    if (this.#offer(reason)) return;
    setImmediate(() => this.#update());
    // The other listeners come next, and some of them only act if they are alone, as that of Vitest does.
    if (process.listenerCount('unhandledRejection') > 1) return this.#stopListening();
    // Node takes this rejection for handled, so it gets it again. Until then, it reports the others of the same moment.
    nextTick(() => {
      this.#stopListening();
      void Promise.reject(reason as Error);
    });
  };
}

export const rejectionListener = processWide('rejection listener', () => new RejectionListener());

/** Node has no API for `--unhandled-rejections`. The last value counts. */
function readRejectionMode(): string {
  const options = [process.env['NODE_OPTIONS'], ...process.execArgv].join(' ');
  return [...options.matchAll(/--unhandled[-_]rejections[= ]+"?([a-z-]+)/g)].at(-1)?.[1] ?? 'throw';
}
