import type { Clock } from './runtime.js';

/** How often a held lock is renewed within one ttl. */
export const RENEWALS_PER_TTL = 3;

/** A point in time on both clocks, in ms. */
export interface Timestamp {
  readonly monotonic: number;
  readonly wall: number;
}

export function now(clock: Clock): Timestamp {
  return { monotonic: clock.monotonic(), wall: clock.wall() };
}

/** Returns the ms since `start`, by the clock that has moved further: the monotonic one can stop during a suspend. */
export function elapsed(clock: Clock, start: Timestamp): number {
  return Math.max(clock.monotonic() - start.monotonic, clock.wall() - start.wall);
}

/**
 * Returns the end of a duration on the monotonic clock. It is earlier if the wall clock has moved further between `start`
 * and `at`, for example because the machine was suspended.
 */
export function monotonicEnd(start: Timestamp, durationMs: number, at: Timestamp): number {
  return Math.min(start.monotonic + durationMs, at.monotonic + start.wall + durationMs - at.wall);
}

/** Returns the whole ms until a time on the monotonic clock, and 0 after it. */
export function msUntil(clock: Clock, monotonicTime: number): number {
  return Math.max(0, Math.ceil(monotonicTime - clock.monotonic()));
}

/** The end of a duration. With Infinity, it is never reached. */
export class Deadline {
  constructor(
    private readonly clock: Clock,
    private readonly start: Timestamp,
    private readonly durationMs: number,
  ) {}

  /** The ms until the deadline, negative after it. */
  get remaining(): number {
    return this.durationMs - elapsed(this.clock, this.start);
  }

  /** Returns the deadline on the monotonic clock for a timer, calculated at the time `at`. */
  at(at: Timestamp): number {
    return monotonicEnd(this.start, this.durationMs, at);
  }
}

export function startDeadline(clock: Clock, durationMs: number): Deadline {
  return new Deadline(clock, now(clock), durationMs);
}

/** The clocks of a process and a store may differ by 1 % in speed. Redis rounds both ends of a ttl to 1 ms. */
const DRIFT_FACTOR = 0.01;
const DRIFT_MS = 2;

/** Returns how long to wait on the own clock until `ms` have certainly passed on another clock. */
export function withClockDrift(ms: number): number {
  return ms + ms * DRIFT_FACTOR + DRIFT_MS;
}

/** The validity time of Redlock: how long a holder may rely on a lock, counted from before its request. */
export function validityMs(ttlMs: number): number {
  return ttlMs - ttlMs * DRIFT_FACTOR - DRIFT_MS;
}
