import type { IdentitySource, RedisIdentity } from '../../../../lib/stores/fallback-store.js';
import type { LockNode } from '../../../../lib/stores/redis/node/lock-node.js';
import { HandOffs } from '../../../../lib/stores/redis/pubsub/hand-offs.js';
import { ReleaseNotifications } from '../../../../lib/stores/redis/pubsub/release-notifications.js';
import type { MessageListener, Subscriptions } from '../../../../lib/stores/redis/pubsub/subscriptions.js';
import { promisedNode } from '../../../unit/stores/redis/promised.js';
import type { NetworkLink, Server } from '../network-link.js';
import type { SimulatedProcess } from '../simulated-process.js';
import type { ModelNode } from '../tokens/model-node.js';

/** How an instance addresses the Redis nodes. */
export interface RedisAccess {
  readonly domain: string;
  readonly database: number;
}

/** A Redis server that can restart with all, old or no data. */
export class SimulatedRedis implements Server {
  frozen = false;
  down = false;
  restarts = 0;
  #dataLosses = 0;
  #restoreSnapshot: () => void;

  constructor(
    readonly name: string,
    readonly node: ModelNode,
  ) {
    this.#restoreSnapshot = node.snapshot();
  }

  identify({ domain, database }: RedisAccess): RedisIdentity {
    const dataId = `${this.name}/${database}/${this.#dataLosses}`;
    return { node: `${this.name}.${domain}`, runId: String(this.restarts), dataId, keyspace: `${database}/` };
  }

  saveSnapshot(): void {
    this.#restoreSnapshot = this.node.snapshot();
  }

  restart(data: 'all' | 'old' | 'no'): void {
    this.restarts++;
    if (data === 'old') this.#restoreSnapshot();
    if (data !== 'no') return;
    this.#dataLosses++;
    this.node.forgetAll();
    this.saveSnapshot();
  }
}

/** Like a real client, it learns of a new server before it passes on the first reply of that server. */
class SimulatedIdentity implements IdentitySource {
  present: RedisIdentity | undefined;
  #onChange: (() => void) | undefined;

  constructor(
    private readonly server: SimulatedRedis,
    private readonly link: NetworkLink,
    private readonly access: RedisAccess,
  ) {
    this.present = server.identify(access);
  }

  async watch(onChange: () => void): Promise<void> {
    this.#onChange = onChange;
  }

  async read(): Promise<void> {
    this.link.send(
      () => this.server.identify(this.access),
      (identity) => this.answeredBy(identity),
    );
  }

  answeredBy(identity: RedisIdentity): void {
    if (Number(identity.runId) <= Number(this.present?.runId)) return;
    this.present = identity;
    this.#onChange?.();
  }
}

/** The subscriptions of one instance. They outlast each fault, but the link loses and delays their messages. */
class SimulatedSubscriptions {
  readonly prefix = '';
  readonly #listeners = new Map<string, MessageListener>();

  constructor(
    server: SimulatedRedis,
    private readonly link: NetworkLink,
    process: SimulatedProcess,
  ) {
    server.node.subscribe((channel, message) => {
      if (!process.alive || !this.isConfirmed(channel)) return false;
      this.#deliver(channel, message);
      return true;
    });
  }

  subscribe(channel: string, listener: MessageListener): void {
    this.#listeners.set(channel, listener);
    this.#deliver(channel, undefined);
  }

  unsubscribe(channels: readonly string[]): void {
    for (const channel of channels) this.#listeners.delete(channel);
  }

  hasSubscription(channel: string): boolean {
    return this.#listeners.has(channel);
  }

  isConfirmed(channel: string): boolean {
    return this.hasSubscription(channel) && !this.link.isDisconnected;
  }

  #deliver(channel: string, message: string | undefined): void {
    this.link.push(() => this.#listeners.get(channel)?.(message));
  }
}

/** Returns the members of a node for hand-offs and for the messages of releases, with today's production code. */
export function listenToRedis(server: SimulatedRedis, link: NetworkLink, process: SimulatedProcess): Partial<LockNode> {
  const subscriptions = new SimulatedSubscriptions(server, link, process);
  const releases = new ReleaseNotifications(subscriptions as unknown as Subscriptions, process.timers);
  return {
    handOffs: new HandOffs(subscriptions),
    onRelease: (key, listener) => releases.listen(key, listener),
    isSubscribed: (key) => releases.isSubscribed(key),
  };
}

export function connectToRedis(
  server: SimulatedRedis,
  link: NetworkLink,
  process: SimulatedProcess,
  access: RedisAccess,
): LockNode {
  const identity = new SimulatedIdentity(server, link, access);
  const node = promisedNode(server.name, (request, timeoutMs, onLateReply) => {
    if (link.isDisconnected) return Promise.reject(new Error('not connected'));
    return new Promise((resolve, reject) => {
      let timedOut = false;
      const cancel = process.timers.start(() => {
        timedOut = true;
        reject(new Error('no answer in time'));
      }, timeoutMs);
      link.send(
        () => ({ reply: server.node.serve(request), sender: server.identify(access) }),
        ({ reply, sender }) => {
          cancel();
          // The replies of one server all arrive before those of its successor.
          if (Number(sender.runId) < Number(identity.present?.runId)) return reject(new Error('connection lost'));
          identity.answeredBy(sender);
          if (timedOut) onLateReply(reply);
          else resolve(reply);
        },
      );
    });
  });
  return Object.defineProperties(node, { identity: { value: identity }, isDown: { get: () => link.isDisconnected } });
}
