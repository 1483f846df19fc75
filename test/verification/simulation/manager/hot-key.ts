import { setImmediate } from 'node:timers/promises';
import { LockManager } from '../../../../lib/manager/lock-manager.js';
import { FENCE_RETENTION_MS } from '../../../../lib/stores/redis/node/lua.js';
import { toNodeTimes } from '../../../../lib/stores/redis/open-redlock.js';
import {
  ReleaseNotifications,
  type ReleaseListener,
} from '../../../../lib/stores/redis/pubsub/release-notifications.js';
import type { Subscriptions } from '../../../../lib/stores/redis/pubsub/subscriptions.js';
import { RedlockStore } from '../../../../lib/stores/redis/redlock.store.js';
import { NetworkLink } from '../network-link.js';
import { Prng } from '../prng.js';
import { SimulatedProcess } from '../simulated-process.js';
import { EPOCH_MS, Timeline } from '../timeline.js';
import { ModelNode } from '../tokens/model-node.js';
import { NodeConnection } from './node-connection.js';

const DEFAULT_TTL_MS = 30_000;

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

/** A link with a constant latency, which keeps the order of messages. */
class SteadyLink extends NetworkLink {
  constructor(
    private readonly receiver: SimulatedProcess,
    private readonly time: Timeline,
    private readonly oneWayMs: number,
  ) {
    super(receiver, { frozen: false, down: false }, time, new Prng(1), { rate: 0, maxMs: 0 });
  }

  override send<T>(serve: () => T, onReply: (reply: T) => void): void {
    this.time.schedule(this.oneWayMs, () => {
      const reply = serve();
      this.push(() => onReply(reply));
    });
  }

  override push(onMessage: () => void): void {
    this.time.schedule(this.oneWayMs, () => this.receiver.run(onMessage));
  }
}

/** Keeps a subscription for a while after its last listener, with the production code. */
class LingeringConnection extends NodeConnection {
  readonly #releases = new ReleaseNotifications(this as unknown as Subscriptions, this.process.timers);

  override isSubscribed(key: string): boolean {
    return this.#releases.isSubscribed(key);
  }

  override onRelease(key: string, listener: ReleaseListener): () => void {
    return this.#releases.listen(key, listener);
  }

  /** The callers never stop, so a channel that is given up is needed again at once. */
  unsubscribe(): void {
    return undefined;
  }
}

export async function competeForHotKey({ processes, workMs, durationMs }: HotKey): Promise<HotKeyResult> {
  const timeline = new Timeline();
  const times = toNodeTimes(3, { ttlMs: DEFAULT_TTL_MS });
  const nodes = Array.from({ length: 3 }, () => {
    const settings = { retentionMs: FENCE_RETENTION_MS, quarantineMs: times.quarantineMs };
    const node = new ModelNode(settings, () => Math.floor(EPOCH_MS + timeline.nowMs));
    node.endQuarantine();
    return node;
  });
  let refusals = 0;
  const waits = processes.map(({ callers, roundTripMs, pauseMs }, index) => {
    const process = new SimulatedProcess(`p${index}`, 1, timeline, new Prng(index + 1));
    const link = new SteadyLink(process, timeline, roundTripMs / 2);
    const connections = nodes.map((node, place) => new LingeringConnection(`n${place}`, node, link, process));
    const store = new RedlockStore(connections, { ...times, log: () => undefined }, process);
    const locks = new LockManager(store, {}, process);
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
