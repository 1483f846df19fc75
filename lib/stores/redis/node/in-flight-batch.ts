import { DeadlineTimer } from '../../../common/deadline-timer.js';
import type { Failure } from '../../../common/failure.js';
import { IndexedSet } from '../../../common/indexed-set.js';
import type { Timers } from '../../../common/runtime.js';
import { ONE_REQUEST, ServerTimeout, TIMEOUT_STEPS } from '../../../common/server-timeout.js';
import { TIMEOUTS_PER_TTL, type LockNode } from './lock-node.js';
import type { AwaitedReply } from './request-batcher.js';

/** One timer for the first step of all timeouts of a node. Nearly each script has its reply by then, and needs no timer. */
export class FirstSteps {
  readonly #open = new IndexedSet<InFlightBatch>();
  readonly #timer: DeadlineTimer | undefined;

  constructor(readonly timers: Timers) {
    const clock = timers.eventLoop && { monotonic: timers.eventLoop.now };
    this.#timer = clock && new DeadlineTimer({ clock, timers }, () => this.#end(), { keepAlive: true });
  }

  add(batch: InFlightBatch): void {
    // Only the event loop tells for how long a script has waited.
    if (!this.#timer) return batch.startTimeout(0);
    batch.sentAt = this.timers.eventLoop!.now();
    this.#open.add(batch);
    this.#timer.schedule(batch.sentAt + batch.shortestTimeoutMs / TIMEOUT_STEPS);
  }

  delete(batch: InFlightBatch): void {
    this.#open.delete(batch);
  }

  /** The timer must not keep the process alive after the node has closed. */
  close(): void {
    this.#timer?.cancel();
    this.#end();
  }

  #end(): void {
    for (const batch of this.#open) {
      this.#open.delete(batch);
      batch.startTimeout(this.timers.eventLoop!.now() - batch.sentAt);
    }
  }
}

/** A script without a reply. Fails each of its requests when the timeout of that request is over. */
export class InFlightBatch {
  hasTimedOut = false;
  /** Only `FirstSteps` writes these two. */
  indexInSet = 0;
  sentAt = 0;
  #hasReply = false;
  #elapsedMs = 0;
  #timeout: ServerTimeout | undefined;

  constructor(
    readonly awaited: readonly AwaitedReply[],
    private readonly node: LockNode,
    private readonly firstSteps: FirstSteps,
    /** Called at the first timeout. */
    private readonly onTimeout: (batch: InFlightBatch, cause: Failure | undefined) => void,
    /** Finds out why there is no reply. */
    private readonly diagnose?: () => Promise<Failure | undefined>,
  ) {
    firstSteps.add(this);
  }

  get shortestTimeoutMs(): number {
    let shortestMs = Number.POSITIVE_INFINITY;
    for (const { timeoutMs, timedOut } of this.awaited) if (!timedOut) shortestMs = Math.min(shortestMs, timeoutMs);
    return shortestMs;
  }

  get allTimedOut(): boolean {
    return this.awaited.every(({ timedOut }) => timedOut);
  }

  /** Stops the timeouts, because the script has a reply or an error. */
  settle(): void {
    this.#hasReply = true;
    this.firstSteps.delete(this);
    this.#timeout?.cancel();
  }

  startTimeout(waitedMs: number): void {
    const nextMs = this.shortestTimeoutMs;
    const delayMs = nextMs - this.#elapsedMs;
    this.#elapsedMs = nextMs;
    const expire = (): void =>
      this.diagnose ? void this.diagnose().then((cause) => this.#expire(cause)) : this.#expire();
    this.#timeout = new ServerTimeout(this.firstSteps.timers, delayMs, expire, { ...ONE_REQUEST, waitedMs });
  }

  #expire(cause?: Failure): void {
    if (this.#hasReply) return;
    for (const pending of this.awaited) {
      if (pending.timedOut || pending.timeoutMs > this.#elapsedMs) continue;
      pending.timedOut = true;
      const noAnswer = `no answer within ${Math.round(pending.timeoutMs)} ms`;
      const failure: Failure =
        cause === undefined
          ? this.#timeout!.explain(`${noAnswer} (${timeoutOption(pending)})`)
          : { ...cause, reason: `${cause.reason} (${noAnswer})` };
      pending.handler.onFailure(this.node, failure);
    }
    if (!this.hasTimedOut) this.onTimeout(this, cause);
    this.hasTimedOut = true;
    if (!this.allTimedOut) this.startTimeout(0);
  }
}

/** Returns what limits the timeout, and has to be raised for a longer one. */
function timeoutOption({ request, timeoutMs }: AwaitedReply): string {
  return request && timeoutMs === request.ttlMs / TIMEOUTS_PER_TTL ? 'a third of the ttl' : 'nodeTimeout';
}
