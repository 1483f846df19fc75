import { pause } from '../common/promises.js';
import { systemRuntime } from '../common/runtime.js';
import { describeLocks } from '../locks/lock-warnings.js';
import { createLogger } from './logger.js';

const logger = createLogger('DistributedLockModule');

/** Nest ends the process at once. Another handler of the signal may need a moment to do that, as after a flush. */
const EXIT_DELAY_MS = 1000;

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
  constructor(private readonly closed: Promise<unknown>) {}

  /** Resolves only if the process outlives the shutdown. */
  delay(key: string): Promise<void> {
    this.#keys?.add(key);
    return (this.#due ??= this.#waitForExit());
  }

  async #waitForExit(): Promise<void> {
    await this.closed;
    // The process usually exits before the callers get their error, so this line is the only trace of their calls.
    logger.log(`Calls for ${describeLocks([...this.#keys!])} came too late in the shutdown, and have not run.`);
    this.#keys = undefined;
    await pause(systemRuntime, EXIT_DELAY_MS);
    logger.warn(PROCESS_LIVES_ON);
  }
}
