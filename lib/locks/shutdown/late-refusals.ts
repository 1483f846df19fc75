import { pause, waitAtMost } from '../../common/promises.js';
import { systemRuntime } from '../../common/runtime.js';
import { describeLocks, type LockLog } from '../lock-warnings.js';

/** Nest ends the process at once. Another handler of the signal may need a moment to do that, as after a flush. */
const EXIT_DELAY_MS = 1000;
/** If a lock from `acquire` is still held after this time, the refused caller may be its holder, and must release it. */
const UNKNOWN_HOLDER_MS = 1000;

const PROCESS_LIVES_ON =
  'The application has shut down after a signal, but its process still runs. Locked calls now fail with LockShutdownError, ' +
  'so a consumer that is still connected can drop its messages. As PID 1, Node ignores the signal with which Nest ends it. ' +
  'Start the container with an init process, such as `docker run --init`, or close each consumer in `onModuleDestroy`.';

/** The last step of a shutdown that a signal has started. */
interface LastStep {
  readonly shutdowns: readonly { readonly hasUnknownHolder: boolean }[];
  /** Resolves when all lock managers of the application have shut down. */
  readonly closed: Promise<unknown>;
}

/**
 * Delays the refusals in the last step of a shutdown that a signal has started. A consumer that Nest doesn't stop may
 * acknowledge a refused message and take the next one, and so empty its queue while the running work ends. If the
 * process exits before the consumer learns of the refusal, the broker delivers the message again.
 *
 * One line of the log names these calls, and those whose wait the shutdown has ended earlier.
 */
export class LateRefusals {
  readonly #keysOfEndedWaits = new Set<string>();
  /** The keys of the delayed calls. Undefined once the log has named them. */
  #keys: Set<string> | undefined = new Set();
  #lastStep: LastStep | undefined;
  #due: Promise<void> | undefined;

  constructor(private readonly log: Omit<Required<LockLog>, 'error'>) {}

  /** For a call whose wait the shutdown has ended, if no request, job or outer lock reports that. */
  waitEnded(key: string): void {
    this.#keysOfEndedWaits.add(key);
  }

  startDelaying(shutdowns: LastStep['shutdowns'], closed: Promise<unknown>): void {
    this.#lastStep ??= { shutdowns, closed };
  }

  /** Resolves if the process outlives the shutdown, or if the shutdown may be waiting for the caller. */
  delay(key: string): Promise<void> | undefined {
    return this.#lastStep && this.#delay(key, this.#lastStep);
  }

  /** The process exits before a caller gets its error, or a consumer drops it, so this line is often the only trace. */
  logCalls(): void {
    const keys = new Set([...this.#keysOfEndedWaits, ...(this.#keys ?? [])]);
    this.#keysOfEndedWaits.clear();
    this.#keys?.clear();
    if (keys.size > 0) this.log.info(describeLateCalls([...keys]));
  }

  async #delay(key: string, { shutdowns, closed }: LastStep): Promise<void> {
    this.#keys?.add(key);
    const due = (this.#due ??= this.#waitForExit(closed));
    await waitAtMost(systemRuntime, UNKNOWN_HOLDER_MS, due);
    if (shutdowns.some(({ hasUnknownHolder }) => hasUnknownHolder)) this.#keys?.delete(key);
    else await due;
  }

  async #waitForExit(closed: Promise<unknown>): Promise<void> {
    await closed;
    this.logCalls();
    this.#keys = undefined;
    await pause(systemRuntime, EXIT_DELAY_MS);
    this.log.warn(PROCESS_LIVES_ON);
  }
}

function describeLateCalls(keys: readonly string[]): string {
  return (
    `Calls for ${describeLocks(keys)} came too late in the shutdown or were still waiting for their key, and have not run. ` +
    'If no broker delivers such work again, stop its source in `onModuleDestroy`, and set `shutdownTimeout` well above `wait`.'
  );
}
