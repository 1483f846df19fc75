import { formatTime } from '../common/errors.js';
import { pause } from '../common/promises.js';
import { quote } from '../common/redact.js';
import { HEARTBEAT_MS } from './call-gaps.js';
import type { JobNote } from './job-events.js';
import { WATCH_MS, type JobMonitor } from './job-monitor.js';
import type { JobRecorder } from './job-recorder.js';
import { QUIET_MS } from './job-warnings.js';
import { isWorkDone, type Job, type JobCall, type JobContext, type TickScope, type TimedTick } from './job.js';

/** A call that has not got its lock. Usually, another instance has it for the same call. */
export interface SkippedCall extends Pick<JobCall, 'job' | 'keys'> {
  readonly tick: TimedTick;
  readonly mark: string;
}

/** An entry of the history has no room for a longer one. */
const LONGEST_MARK = 150;

/** Follows the jobs without a lock that call methods with `oncePerTick`, and records it if they leave calls out. */
export class CallingJobs {
  /** For each tick, by the id of the method: how late its first call was, and whether this instance has run one. */
  readonly #methods = new WeakMap<TickScope, Map<string, { delayMs: number; hasWorked: boolean }>>();
  readonly #skipped = new Set<SkippedCall>();
  /** By the id of the method: the last scheduled time whose keys were logged. */
  readonly #logged = new Map<string, number>();

  constructor(
    private readonly context: JobContext,
    private readonly recorder: JobRecorder,
    private readonly monitor: JobMonitor,
    private readonly stopped: AbortSignal,
  ) {}

  called(job: Job, { time, schedule }: TimedTick, scope: TickScope): void {
    this.monitor.called(job, schedule, time);
    if (!this.#methods.has(scope)) this.#methods.set(scope, new Map());
    const methods = this.#methods.get(scope)!;
    if (methods.has(job.id)) return;
    methods.set(job.id, { delayMs: this.context.runtime.clock.wall() - time, hasWorked: false });
  }

  /** Makes a shutdown wait for the calling job, which holds no lock between its calls, and records how it ends. */
  working(job: Job, tick: TimedTick, scope: TickScope): void {
    const method = this.#methods.get(scope)?.get(job.id);
    const { ended } = scope;
    if (!method || method.hasWorked || !ended) return;
    method.hasWorked = true;
    const stopHeartbeat = this.#startHeartbeat(job, tick);
    let end: (kind: 'finished' | 'interrupted') => void;
    const recorded = new Promise<JobNote['kind']>((resolve) => (end = resolve)).then(async (kind) => {
      stopHeartbeat();
      if (kind === 'interrupted') {
        this.context.log.warn(
          `The shutdown interrupts the job that calls ${job.name} for ${formatTime(new Date(tick.time))}. ` +
            'If no other instance makes its remaining calls, the run is reported. A longer `shutdownTimeout` lets it finish.',
        );
      }
      await this.recorder.note(job, tick.schedule, { kind, scheduledAt: tick.time, delayMs: method.delayMs });
      this.monitor.checkIfIncomplete(job.id);
    });
    void ended.then(() => end('finished'));
    this.context.shutdown.waitFor(recorded, undefined, () => end('interrupted'));
  }

  /** Reports the call if its key becomes free without its mark. */
  skipped(call: SkippedCall): void {
    if (!this.monitor.isRunning || !this.context.capabilities.find('inspect')) return;
    if (this.#skipped.add(call).size === 1) this.context.shutdown.waitFor(this.#followSkipped());
  }

  #startHeartbeat(job: Job, { time, nextTime, schedule }: TimedTick): () => void {
    const { clock, timers } = this.context.runtime;
    let cancel: (() => void) | undefined;
    const beat = (): void => {
      if (clock.wall() >= nextTime) return;
      void this.recorder.note(job, schedule, { kind: 'heartbeat', scheduledAt: time });
      cancel = timers.start(beat, HEARTBEAT_MS);
    };
    beat();
    return () => cancel?.();
  }

  async #followSkipped(): Promise<void> {
    const { context, stopped } = this;
    while (this.#skipped.size > 0) {
      await pause(context.runtime, WATCH_MS, stopped, true);
      let isAvailable = true;
      for (const call of this.#skipped) {
        // Only the latest scheduled time is reported.
        let isSettled = context.runtime.clock.wall() >= call.tick.nextTime;
        if (!isSettled && isAvailable) isSettled = await this.#settle(call).catch(() => (isAvailable = false));
        if (isSettled || stopped.aborted) this.#skipped.delete(call);
      }
    }
  }

  /** Returns false if the holder of the key may still complete the call. */
  async #settle(call: SkippedCall): Promise<boolean> {
    const { job, keys, tick, mark } = call;
    const { locked, released } = await this.context.capabilities.require('inspect').inspect(keys[0]);
    if (await isWorkDone(this.context, keys, mark)) return true;
    const isHeld = locked && !released;
    // After a shutdown, the readers of the history look for the mark.
    if (isHeld && !this.stopped.aborted) return false;
    if (!isHeld) this.#warn(call);
    const note: JobNote = { kind: 'omitted', scheduledAt: tick.time, ...(mark.length <= LONGEST_MARK && { mark }) };
    await this.recorder.note(job, tick.schedule, note);
    this.monitor.checkWithin(WATCH_MS / 2);
    return true;
  }

  #warn({ job, keys, tick: { time } }: SkippedCall): void {
    const last = this.#logged.get(job.id) ?? -Infinity;
    if (time !== last && time - last < QUIET_MS) return;
    this.#logged.set(job.id, time);
    this.context.log.warn(
      `The call of ${job.name} with the key ${quote(keys[0])} for ${formatTime(new Date(time))} was skipped, and no other instance has completed it so far. ` +
        'To outlast other work with this key, or a crashed holder, give its @WithLock a `wait` longer than that work and the `ttl`. A call that has crashed then starts again.',
    );
  }
}
