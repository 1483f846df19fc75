import { setImmediate } from 'node:timers/promises';
import type { LockOptions } from '../../../../lib/locks/lock.options.js';
import { LockManager } from '../../../../lib/manager/lock-manager.js';
import { Prng } from '../prng.js';
import { SimulatedProcess } from '../simulated-process.js';
import { Timeline } from '../timeline.js';
import { ModelNode } from '../tokens/model-node.js';
import { steadyRedis } from './steady-stores.js';

export const ROUND_TRIP_MS = 10;
export const INSTANCES = 4;
const END_MS = 600_000;

export interface PlannedCall {
  readonly instance: number;
  readonly atMs: number;
  readonly workMs: number;
  readonly options: LockOptions;
  /** Whether it has `reuse`, which needs a round trip to see whether any work has ended. */
  readonly reuses?: boolean;
  /** When its caller gives up. */
  readonly abortsAtMs?: number;
}

export interface CallOutcome extends PlannedCall {
  /** Undefined if its work has not run. */
  startedAtMs?: number;
  endedAtMs?: number;
  error?: unknown;
}

export interface ArrivalSettings {
  readonly Node?: typeof ModelNode;
  readonly nodes?: number;
  /** When the first instance stops running. */
  readonly freeze?: { readonly atMs: number; readonly forMs: number };
}

/** Makes calls for one key on four instances, without faults of the network or the store. */
export async function playArrivals(
  calls: readonly PlannedCall[],
  { Node = ModelNode, nodes = 1, freeze }: ArrivalSettings = {},
): Promise<CallOutcome[]> {
  const timeline = new Timeline();
  const connect = steadyRedis(timeline, nodes, Node);
  const instances = Array.from({ length: INSTANCES }, (_, index) => {
    const process = new SimulatedProcess(`p${index}`, 1, timeline, new Prng(index + 1));
    return { process, locks: new LockManager(connect(process, ROUND_TRIP_MS), {}, process) };
  });
  if (freeze) timeline.schedule(freeze.atMs, () => instances[0]!.process.pause(freeze.forMs));
  const outcomes: CallOutcome[] = calls.map((call) => ({ ...call }));
  let result: string | undefined;
  for (const outcome of outcomes) {
    const { process, locks } = instances[outcome.instance]!;
    const caller = new AbortController();
    const sleep = (ms: number): Promise<void> => new Promise((resolve) => process.timers.start(resolve, ms));
    const work = async (): Promise<string> => {
      outcome.startedAtMs = timeline.nowMs;
      if (outcome.workMs > 0) await sleep(outcome.workMs);
      return (result = 'saved');
    };
    const reuse = async (): Promise<string | undefined> => {
      const found = result;
      await sleep(ROUND_TRIP_MS);
      return found;
    };
    const call = async (): Promise<void> => {
      const options = { ...outcome.options, ...(outcome.reuses && { reuse }), signal: caller.signal };
      await locks.withLock('key', options, work).catch((error: unknown) => (outcome.error = error));
      outcome.endedAtMs = timeline.nowMs;
    };
    process.timers.start(() => void call(), outcome.atMs);
    if (outcome.abortsAtMs !== undefined) process.timers.start(() => caller.abort(), outcome.abortsAtMs);
  }
  while (timeline.runNext(END_MS)) await setImmediate();
  return outcomes;
}
