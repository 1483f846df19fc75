import type { Clock, Random, Runtime, Timers } from '../../../lib/common/runtime.js';
import type { Prng } from './prng.js';
import { EPOCH_MS, type Timeline } from './timeline.js';

const ID_DIGITS = 5;
const ROUNDING_ERROR_MS = 1e-6;

/**
 * A process with its own clocks and an event loop. A pause of the process stops the loop. Callbacks that become due during the pause run in random order after it.
 */
export class SimulatedProcess implements Runtime {
  alive = true;
  /** The error of the wall clock, in ms. */
  skewMs = 0;
  pendingTimers = 0;
  /** Whether all callbacks of a pause run before any promise, as for the replies of one packet. */
  readsAtOnce = false;
  readonly clock: Clock;
  readonly timers: Timers;
  readonly random: Random;
  #pausedSince: number | undefined;
  #pausedMs = 0;
  #suspendedSince: number | undefined;
  #suspendedMs = 0;
  #computesUntil = 0;
  #backlog: (() => void)[] = [];
  #ids = 0;

  constructor(
    readonly name: string,
    /** The speed of both clocks. 1 is correct. */
    readonly clockRate: number,
    private readonly timeline: Timeline,
    private readonly prng: Prng,
  ) {
    this.clock = { monotonic: () => this.#monotonic, wall: () => EPOCH_MS + this.#nowMs * clockRate + this.skewMs };
    this.timers = { start: (callback, delayMs) => this.#startTimer(callback, delayMs) };
    // All ids have the same length, as in production, so none is part of another.
    const id = (): string => `${name}#${String(++this.#ids).padStart(ID_DIGITS, '0')}`;
    this.random = { fraction: () => prng.fraction(), id };
  }

  get isPaused(): boolean {
    return this.#pausedSince !== undefined;
  }

  /** The total length of all pauses so far, in ms. */
  get pausedMs(): number {
    return this.#pausedMs + this.timeline.nowMs - (this.#pausedSince ?? this.timeline.nowMs);
  }

  /** Runs a callback in this process, after the pause if it is paused. */
  run(callback: () => void): void {
    if (!this.alive) return;
    if (this.#pausedSince === undefined) this.#execute(callback);
    else this.#backlog.push(callback);
  }

  /** Stops the event loop. Clocks go on. */
  pause(ms: number): void {
    if (this.#pausedSince !== undefined || !this.alive) return;
    this.#pausedSince = this.timeline.nowMs;
    this.timeline.schedule(ms, () => this.#resume());
  }

  /** Suspends the machine: in addition to a pause, the monotonic clock and the timers stop. */
  suspend(ms: number): void {
    if (this.#pausedSince !== undefined || !this.alive) return;
    this.#suspendedSince = this.timeline.nowMs;
    this.pause(ms);
  }

  /**
   * Lets time pass within the running callback, as code does that never yields. The clocks of this process jump ahead of
   * the timeline, and the process pauses until the timeline has caught up.
   */
  compute(ms: number): void {
    const endsAt = (this.#computesUntil = this.#nowMs + ms);
    this.#pausedSince ??= this.timeline.nowMs;
    this.timeline.schedule(this.aheadMs, () => endsAt === this.#computesUntil && this.#resume());
  }

  /** How far the running code is ahead of the timeline. What it sends leaves that much later. */
  get aheadMs(): number {
    return this.#nowMs - this.timeline.nowMs;
  }

  get #nowMs(): number {
    return Math.max(this.timeline.nowMs, this.#computesUntil);
  }

  get #monotonic(): number {
    return ((this.#suspendedSince ?? this.#nowMs) - this.#suspendedMs) * this.clockRate;
  }

  #resume(): void {
    const { nowMs } = this.timeline;
    this.#pausedMs = this.pausedMs;
    this.#pausedSince = undefined;
    this.#suspendedMs += nowMs - (this.#suspendedSince ?? nowMs);
    this.#suspendedSince = undefined;
    const backlog = this.#backlog;
    this.#backlog = [];
    if (this.readsAtOnce) return this.run(() => backlog.forEach((callback) => callback()));
    while (backlog.length > 0) {
      const [callback] = backlog.splice(this.prng.below(backlog.length), 1);
      // Separate events, so that the promises of one callback settle before the next one runs.
      this.timeline.schedule(0, () => this.run(callback!));
    }
  }

  #execute(callback: () => void): void {
    this.timeline.hasActivity = true;
    callback();
  }

  #startTimer(callback: () => void, delayMs: number): () => void {
    let ended = false;
    const end = (): void => {
      if (!ended) this.pendingTimers--;
      ended = true;
    };
    const fire = (): void => {
      if (ended) return;
      end();
      callback();
    };
    this.pendingTimers++;
    this.#scheduleTimer(this.#monotonic + Math.max(1, delayMs), () => {
      if (!ended) this.run(fire);
    });
    return end;
  }

  #scheduleTimer(dueAt: number, fire: () => void): void {
    this.timeline.schedule(Math.max(1, dueAt - this.#monotonic) / this.clockRate, () => {
      // If the machine was suspended meanwhile, its monotonic clock is behind, and the rest of the time is still to wait.
      if (this.#monotonic < dueAt - ROUNDING_ERROR_MS) this.#scheduleTimer(dueAt, fire);
      else fire();
    });
  }
}
