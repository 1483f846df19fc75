import { errorObservers } from '../../common/error-observers.js';
import {
  LockBusyError,
  LockDoneError,
  LockLostError,
  LockReentryError,
  LockUnavailableError,
  StaleTokenError,
} from '../../common/errors.js';
import { stackOf } from '../../common/redact.js';
import { setImmediate } from '../../common/runtime.js';
import { UnawaitedCallError } from '../../fencing/transactions/nesting.js';
import { currentUnits } from '../../locks/units/unit.js';
import { findInvoker } from '../invocation.js';
import { createLogger } from '../logger.js';
import { Applications } from './process-wide.js';
import { rejectionListener, type RejectionHandler } from './rejection-listener.js';

const logger = createLogger('DistributedLockModule');

/** A correct program gets these errors from time to time. */
const REFUSALS_AND_LOSSES = [
  LockBusyError,
  LockDoneError,
  LockLostError,
  LockReentryError,
  LockUnavailableError,
  StaleTokenError,
  UnawaitedCallError,
];

const openApplications = new Applications<UnhandledRefusals>();
errorObservers.add((error) => {
  if (isRefusalOrLoss(error)) for (const application of openApplications.all) application.expect(error);
});

/** Another application of the process may serve already, and must not hide these errors. */
const failuresOfStarts = new WeakSet<object>();

/**
 * Logs a refusal or a lost lock that nobody handles, once the application serves. Before that, and in the code of a
 * script or a loop without a server, the process must end, because its connections would keep it alive with nothing to do.
 */
export class UnhandledRefusals implements RejectionHandler {
  #hasStarted = false;
  /** Stays true in a shutdown, which refuses calls after the server has closed. */
  #hasListened = false;
  /** Code can hold an error for any time before it throws it again, so each one counts until it is collected. */
  #liveErrors = 0;
  readonly #collected = new FinalizationRegistry<undefined>(() => {
    if (--this.#liveErrors === 0) rejectionListener().delete(this);
  });

  serverListens(): void {
    this.#hasListened = true;
  }

  applicationStarts(): void {
    openApplications.add(this);
  }

  applicationStarted(): void {
    this.#hasStarted = true;
  }

  startFailed(error: unknown): void {
    if (error instanceof Error) failuresOfStarts.add(error);
  }

  async applicationClosed(): Promise<void> {
    // Node has not yet reported the calls that the last step of the shutdown has refused.
    if (this.#liveErrors > 0) await new Promise((resolve) => setImmediate(resolve));
    openApplications.delete(this);
    if (this.#liveErrors > 0) rejectionListener().delete(this);
  }

  /** Listens for as long as the error can become an unhandled rejection. */
  expect(error: Error): void {
    this.#collected.register(error, undefined);
    if (this.#liveErrors++ === 0) rejectionListener().add(this);
  }

  /** Node calls this in the async context of the rejected promise. */
  handle(reason: unknown): boolean {
    if (!(reason instanceof Error) || failuresOfStarts.has(reason) || !this.#serves) return false;
    // The functions of Node wrap the reason of their signal.
    const error = reason.name === 'AbortError' ? reason.cause : reason;
    if (!isRefusalOrLoss(error)) return false;
    logger.error(`A locked call has failed, and no code has handled its error. ${stackOf(error)}`);
    return true;
  }

  get #serves(): boolean {
    if (!this.#hasStarted) return false;
    // These have a source that goes on. Other code, such as a loop, may have been all that the process does.
    const isHandled = currentUnits().some((unit) => unit.endsByItself || unit.waitsByDefault !== undefined);
    return this.#hasListened || isHandled || findInvoker() !== undefined;
  }
}

function isRefusalOrLoss(error: unknown): boolean {
  return REFUSALS_AND_LOSSES.some((type) => error instanceof type);
}
