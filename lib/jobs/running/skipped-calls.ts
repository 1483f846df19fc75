import { pause } from '../../common/promises.js';
import { isWorkDone, type JobContext, type JobKeys } from '../job.js';
import { WATCH_MS } from '../planning/job-planner.js';
import type { RunObserver } from './run-observer.js';

/** A call that has not got its lock. Usually, another instance has it for the same work. */
export interface SkippedCall {
  readonly keys: JobKeys;
  readonly mark: string;
  /** The next scheduled time. */
  readonly until: number;
  onDone?(): void;
  /** @param isHeld whether the holder may still do the work, which this instance can't wait for because it shuts down */
  onMissing?(isHeld: boolean): Promise<void>;
}

/** Waits until the keys of skipped calls are free, and looks for their marks. */
export class SkippedCalls {
  readonly #calls = new Map<SkippedCall, () => void>();

  constructor(
    private readonly context: JobContext,
    private readonly monitor: RunObserver,
    private readonly stopped: AbortSignal,
  ) {}

  /** Resolves when the call is not followed any more. Never rejects. */
  async follow(call: SkippedCall): Promise<void> {
    if (!this.monitor.isRunning || !this.context.capabilities.find('inspect')) return;
    const ended = new Promise<void>((resolve) => this.#calls.set(call, resolve));
    if (this.#calls.size === 1) this.context.shutdown.waitFor(this.#followAll());
    await ended;
  }

  async #followAll(): Promise<void> {
    const { context, stopped } = this;
    while (this.#calls.size > 0) {
      await pause(context.runtime, WATCH_MS, stopped, true);
      let isAvailable = true;
      for (const [call, end] of this.#calls) {
        let isSettled = context.runtime.clock.wall() >= call.until;
        if (!isSettled && isAvailable) isSettled = await this.#settle(call).catch(() => (isAvailable = false));
        if (!isSettled && !stopped.aborted) continue;
        this.#calls.delete(call);
        end();
      }
    }
  }

  /** Returns false if the holder of the key may still complete the call. */
  async #settle(call: SkippedCall): Promise<boolean> {
    const { locked, released } = await this.context.capabilities.require('inspect').inspect(call.keys[0]);
    const isHeld = locked && !released;
    if (await isWorkDone(this.context, call.keys, call.mark)) call.onDone?.();
    else if (isHeld && !this.stopped.aborted) return false;
    else await call.onMissing?.(isHeld);
    return true;
  }
}
