import { AsyncResource } from 'node:async_hooks';
import { randomUUID } from 'node:crypto';
import { performance as nodePerformance } from 'node:perf_hooks';
import * as nodeTimers from 'node:timers';
import { EventLoop } from './event-loop.js';

/** Two clocks in ms. Leases are measured on the monotonic clock. The wall clock can only shorten them. */
export interface Clock {
  /** Never goes back, and may stop while the machine is suspended. */
  monotonic(): number;
  /** Like `Date.now()`. It may be wrong, and can be set. */
  wall(): number;
}

/** The source of timers. */
export interface Timers {
  /** Returns the cancel function. `keepAlive` keeps the process alive, which is right only while a caller awaits it. */
  start(callback: () => void, delayMs: number, keepAlive?: boolean): () => void;
  /**
   * Measures blocks of the event loop. Without it, a `ServerTimeout` still outlasts blocks, but `ignoredBlocks` has no
   * effect, `BlockRetries` allows no retry, and most messages don't name a block.
   * @internal
   */
  readonly eventLoop?: EventLoop;
}

/** The source of random ids and delays. */
export interface Random {
  /** Uniform in [0, 1). */
  fraction(): number;
  /** Unique across all processes. */
  id(): string;
}

/** The clock, timers and random numbers of the lock manager and the stores. Tests can replace them. */
export interface Runtime {
  readonly clock: Clock;
  readonly timers: Timers;
  readonly random: Random;
}

/** The real functions of Node, because fake timers replace the globals, and later also the exports of `node:timers`. */
const real = {
  setTimeout: nodeTimers.setTimeout,
  clearTimeout: nodeTimers.clearTimeout,
  setImmediate: nodeTimers.setImmediate,
  now: nodePerformance.now.bind(nodePerformance),
};

/** Calls back after the event loop has read its sockets once more. Fake timers don't stop it. */
export const { setImmediate } = real;

const { nextTick: processNextTick } = process as { nextTick(this: void, callback: () => void): void };

/** Calls back after all promises that can settle have settled. Fake timers don't stop it. */
export const nextTick = isFake(processNextTick)
  ? (callback: () => void) => void setImmediate(callback)
  : processNextTick;

/** Calls back before anything else happens, but never before the caller returns. Fake timers don't stop it. */
export function queueMicrotask(callback: () => void): void {
  void Promise.resolve().then(callback);
}

/** Calls back after all promises that can settle have settled, also if the caller runs in a callback of `nextTick`. */
export function afterPromises(callback: () => void): void {
  queueMicrotask(() => nextTick(callback));
}

/** Jest can install fake timers before it loads any module. Then the real `process.nextTick` is not available. */
function isFake(scheduler: object): boolean {
  return 'clock' in scheduler || '_isMockFunction' in scheduler;
}

/** The async context in which this package was loaded. It belongs to no request. */
const background = new AsyncResource('LockBackground');

/**
 * Runs `callback` outside the async context of the running code. Use it for work that several calls share. Otherwise, that
 * work would be logged and traced as a part of the request that has happened to start it, and keep its memory.
 */
export function runInBackground<T>(callback: () => T): T {
  // In a resource of its own, because a listener that calls `enterWith` would change the shared one for good.
  return background.runInAsyncScope(() => new AsyncResource('LockBackground').runInAsyncScope(callback));
}

// With a longer delay, setTimeout calls back at once.
const LONGEST_DELAY_MS = 2 ** 31 - 1;

function timersOf(functions: () => Pick<typeof real, 'setTimeout' | 'clearTimeout'>, now: () => number): Timers {
  const start: Timers['start'] = (callback, delayMs, keepAlive = false) => {
    if (delayMs > LONGEST_DELAY_MS) return startLong(callback, delayMs, keepAlive);
    // A deadline can have passed already, and Node warns of a negative delay.
    if (delayMs < 0) return start(callback, 0, keepAlive);
    const { setTimeout, clearTimeout } = functions();
    let state = 'starting' as 'starting' | 'started' | 'skipped';
    const fire = (): void => {
      if (state === 'started') callback();
      else state = 'skipped';
    };
    // Most timers serve several calls. Code that awaits a timer continues in its own context.
    const timer = background.runInAsyncScope(() => setTimeout(fire, delayMs));
    // A test can skip its own pauses with a spy that calls back at once. A lock would then be renewed without end.
    if (state === 'skipped') return realRuntime.timers.start(callback, delayMs, keepAlive);
    state = 'started';
    // A spy of a test can return anything.
    if (!keepAlive) timer?.unref?.();
    return () => clearTimeout(timer);
  };
  const startLong: typeof start = (callback, delayMs, keepAlive) => {
    const next = (): void => {
      cancel = start(callback, delayMs - LONGEST_DELAY_MS, keepAlive);
    };
    let cancel = start(next, LONGEST_DELAY_MS, keepAlive);
    return () => cancel();
  };
  return { start, eventLoop: new EventLoop(now) };
}

const random: Random = { fraction: () => Math.random(), id: () => randomUUID() };

/** Reads the global on each call, because fake timers can be installed at any time. */
const monotonic = (): number => performance.now();

/** The clock and timers of the process. Leases and waits follow the fake timers of a test, if there are any. */
export const systemRuntime: Runtime = {
  clock: { monotonic, wall: () => Date.now() },
  timers: timersOf(() => globalThis, monotonic),
  random,
};

/** The wall clock may be the fake one of a test, because no module exports the real `Date`. */
const realRuntime: Runtime = {
  clock: { monotonic: real.now, wall: () => Date.now() },
  timers: timersOf(() => real, real.now),
  random,
};

/** Returns the runtime for connections, without fake timers, because servers respond in real time. */
export function realTime(runtime: Runtime): Runtime {
  return runtime === systemRuntime ? realRuntime : runtime;
}

/** Starts a timer that a caller waits for. It fires in real time, or earlier if a test advances its fake timers. */
export function startPause(runtime: Runtime, callback: () => void, delayMs: number): () => void {
  const cancel = runtime.timers.start(() => end(), delayMs, true);
  const cancelReal = hasFakeTimers(runtime) ? realRuntime.timers.start(() => end(), delayMs, true) : undefined;
  const stop = (): void => {
    cancel();
    cancelReal?.();
  };
  const end = (): void => {
    stop();
    callback();
  };
  return stop;
}

/** Whether a test controls the clock or the timers of the process. */
export function hasFakeTimers(runtime: Runtime): boolean {
  return runtime === systemRuntime && (setTimeout !== real.setTimeout || performance !== (nodePerformance as unknown));
}
