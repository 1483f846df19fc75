import type { LockStore } from '../../../../lib/stores/lock-store.js';
import { MemoryStore } from '../../../../lib/stores/memory.store.js';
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
import { EPOCH_MS, type Timeline } from '../timeline.js';
import { ModelNode } from '../tokens/model-node.js';
import { NodeConnection } from './node-connection.js';

const DEFAULT_TTL_MS = 30_000;

export type Connect = (process: SimulatedProcess, roundTripMs: number) => LockStore;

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

/** Redis nodes that never fail. */
export function steadyRedis(timeline: Timeline, count: number, Node = ModelNode): Connect {
  const times = toNodeTimes({ ttlMs: DEFAULT_TTL_MS });
  const nodes = Array.from({ length: count }, () => {
    const settings = { retentionMs: FENCE_RETENTION_MS, quarantineMs: times.quarantineMs };
    const node = new Node(settings, () => Math.floor(EPOCH_MS + timeline.nowMs));
    node.endQuarantine();
    return node;
  });
  return (process, roundTripMs) => {
    const link = new SteadyLink(process, timeline, roundTripMs / 2);
    const connections = nodes.map((node, place) => new LingeringConnection(`n${place}`, node, link, process));
    return new RedlockStore(connections, { ...times, log: () => undefined }, process);
  };
}

/** One `MemoryStore` for all processes, which answers at once. */
export function steadyMemory(timeline: Timeline): Connect {
  const store = new MemoryStore(new SimulatedProcess('store', 1, timeline, new Prng(1)));
  return () => store;
}
