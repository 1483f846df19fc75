import { pause, waitAtMost } from '../common/promises.js';
import { systemRuntime } from '../common/runtime.js';
import { describeLocks } from '../locks/lock-warnings.js';
import type { Shutdown } from '../locks/shutdown/shutdown.js';
import { createLogger } from './logger.js';

const logger = createLogger('DistributedLockModule');

/** Nest ends the process at once. Another handler of the signal may need a moment to do that, as after a flush. */
const EXIT_DELAY_MS = 1000;
/** If a lock from `acquire` is still held after this time, the refused caller may be its holder, and must release it. */
const UNKNOWN_HOLDER_MS = 1000;

const PROCESS_LIVES_ON =
  'The application has shut down after a signal, but its process still runs. Locked calls now fail with LockShutdownError, ' +
  'so a consumer that is still connected can drop its messages. As PID 1, Node ignores the signal with which Nest ends it. ' +
  'Start the container with an init process, such as `docker run --init`, or close each consumer in `onModuleDestroy`.';

/**
 * Delays the refusals in the last step of a shutdown that a signal has started. A consumer that Nest doesn't stop may
 * acknowledge a refused message and take the next one, and so empty its queue while the running work ends. If the
 * process exits before the consumer learns of the refusal, the broker delivers the message again.
 */
export class LateRefusals {
  /** The keys of the delayed calls. Undefined once the log has named them. */
  #keys: Set<string> | undefined = new Set();
  #due: Promise<void> | undefined;

  /** @param closed resolves when all lock managers of the application have shut down */
  constructor(
    private readonly shutdowns: readonly Shutdown[],
    private readonly closed: Promise<unknown>,
  ) {}

  /** Resolves if the process outlives the shutdown, or if the shutdown may be waiting for the caller. */
  async delay(key: string): Promise<void> {
    this.#keys?.add(key);
    const due = (this.#due ??= this.#waitForExit());
    await waitAtMost(systemRuntime, UNKNOWN_HOLDER_MS, due);
    if (this.shutdowns.some(({ hasUnknownHolder }) => hasUnknownHolder)) this.#keys?.delete(key);
    else await due;
  }

  async #waitForExit(): Promise<void> {
    await this.closed;
    const keys = [...this.#keys!];
    this.#keys = undefined;
    // The process usually exits before the callers get their error, so this line is the only trace of their calls.
    if (keys.length > 0) logger.log(describeLateCalls(keys));
    await pause(systemRuntime, EXIT_DELAY_MS);
    logger.warn(PROCESS_LIVES_ON);
  }
}

function describeLateCalls(keys: readonly string[]): string {
  return (
    `Calls for ${describeLocks(keys)} came too late in the shutdown, and have not run. ` +
    'If no broker delivers such work again, stop its source in `onModuleDestroy`.'
  );
}
