import { setImmediate } from 'node:timers/promises';
import { LockManager } from '../../../../lib/manager/lock-manager.js';
import { Prng } from '../prng.js';
import { SimulatedProcess } from '../simulated-process.js';
import { Timeline } from '../timeline.js';
import { steadyRedis } from './steady-stores.js';

/** Processes whose callers lock one key on three nodes again and again, without faults. */
export interface HotKey {
  readonly processes: readonly HotKeyProcess[];
  readonly workMs: number;
  readonly durationMs: number;
}

interface HotKeyProcess {
  readonly callers: number;
  readonly roundTripMs: number;
  /** The time between two calls of a caller. Default: none. */
  readonly pauseMs?: number;
}

export interface HotKeyResult {
  /** The part of all grants that each process has got. */
  readonly shares: readonly number[];
  /** The longest wait of a call in each process. */
  readonly longestWaitsMs: readonly number[];
  /** The mean time from the end of one piece of work to the start of the next. */
  readonly handOffMs: number;
  readonly refusals: number;
}

export async function competeForHotKey({ processes, workMs, durationMs }: HotKey): Promise<HotKeyResult> {
  const timeline = new Timeline();
  const connect = steadyRedis(timeline, 3);
  let refusals = 0;
  const waits = processes.map(({ callers, roundTripMs, pauseMs }, index) => {
    const process = new SimulatedProcess(`p${index}`, 1, timeline, new Prng(index + 1));
    const locks = new LockManager(connect(process, roundTripMs), {}, process);
    const waitsMs: number[] = [];
    const call = async (): Promise<void> => {
      const askedAt = timeline.nowMs;
      const work = (): Promise<void> => {
        waitsMs.push(timeline.nowMs - askedAt);
        return new Promise((resolve) => process.timers.start(resolve, workMs));
      };
      await locks.withLock('hot', { wait: '3s' }, work).catch(() => refusals++);
      if (pauseMs === undefined) void call();
      else process.timers.start(() => void call(), pauseMs);
    };
    for (let caller = 0; caller < callers; caller++) process.timers.start(() => void call(), 1);
    return waitsMs;
  });
  while (timeline.runNext(durationMs)) await setImmediate();
  const grants = waits.flat().length;
  return {
    shares: waits.map(({ length }) => length / grants),
    longestWaitsMs: waits.map((waitsMs) => Math.max(...waitsMs)),
    handOffMs: durationMs / grants - workMs,
    refusals,
  };
}
