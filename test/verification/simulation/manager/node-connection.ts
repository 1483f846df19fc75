import type { Failure } from '../../../../lib/common/failure.js';
import { releaseChannel } from '../../../../lib/stores/redis/node/key-names.js';
import {
  type BatchRenewalHandler,
  type LockNode,
  type NodeReply,
  type NodeRequest,
  type RenewalBatch,
  type ReplyHandler,
  IGNORE_REPLY,
} from '../../../../lib/stores/redis/node/lock-node.js';
import { RepeatedReleases } from '../../../../lib/stores/redis/node/repeated-releases.js';
import { HandOffs } from '../../../../lib/stores/redis/pubsub/hand-offs.js';
import type { MessageListener } from '../../../../lib/stores/redis/pubsub/subscriptions.js';
import type { NetworkLink } from '../network-link.js';
import type { SimulatedProcess } from '../simulated-process.js';
import type { ModelNode } from '../tokens/model-node.js';

/** The production code for hand-offs. It also counts the attempts that expect one, so that the simulation finds attempts that were not cleaned up. */
class CountedHandOffs extends HandOffs {
  readonly #expected = new Set<string>();
  #listeners = 0;

  get count(): number {
    return this.#expected.size + this.#listeners;
  }

  override listen(owner: string, wake: () => void): () => void {
    const stop = super.listen(owner, wake);
    this.#listeners++;
    return () => {
      this.#listeners--;
      stop();
    };
  }

  override expect(...args: Parameters<HandOffs['expect']>): string | undefined {
    const secret = super.expect(...args);
    if (secret !== undefined) this.#expected.add(args[1]);
    return secret;
  }

  override abandon(owner: string): void {
    this.#expected.delete(owner);
    super.abandon(owner);
  }

  override forget(owner: string): void {
    this.#expected.delete(owner);
    super.forget(owner);
  }
}

type ReleaseListener = (releasedBy: string | undefined) => void;

interface Call {
  readonly timeoutMs: number;
  /** Undefined for a batch of renewals. */
  readonly request?: NodeRequest;
  readonly handler: Pick<ReplyHandler, 'onFailure'>;
  timedOut: boolean;
  cancelTimeout: () => void;
}

const LOCK_NAME = /^lock:\{(.*)\}$/;

const REPEAT_TIMEOUT_MS = 5000;
const PING: NodeRequest = { verb: 'ping', key: '', owner: '', ttlMs: 0, minToken: 0 };

/** The connection of one process to one simulated node. It replaces `RedisNode`: requests with timeouts, missed releases and subscriptions. */
export class NodeConnection implements LockNode {
  /** Called once, when the next renewal is sent. Returns the delay of that renewal in ms. */
  onNextRenewal: (() => number) | undefined;
  /** Whether its subscriptions are on a replica, which delivers each message, while the primary doesn't count them. */
  listensOnReplica = false;
  readonly prefix = '';
  readonly handOffs: CountedHandOffs;
  readonly #releaseListeners = new Map<string, Set<ReleaseListener>>();
  readonly #subscriptions = new Map<string, MessageListener>();
  /** Channels whose subscription the node has confirmed. */
  readonly #confirmed = new Set<string>();
  readonly #calls = new Set<Call>();
  /** A simulated node refuses no release, so this needs no timers. */
  readonly #releases = new RepeatedReleases((release) => this.send(release, REPEAT_TIMEOUT_MS, IGNORE_REPLY), {
    start: () => () => undefined,
  });
  /** A request has timed out, and the node has not answered since. */
  #isHanging = false;
  /** Set while corked. Reads of marks rely on being one script, which is answered as a whole or not at all. */
  #corkedReads: { serve(): NodeReply; onReply(reply: NodeReply): void }[] | undefined;

  constructor(
    readonly name: string,
    private readonly node: ModelNode,
    readonly link: NetworkLink,
    readonly process: SimulatedProcess,
  ) {
    this.handOffs = new CountedHandOffs(this);
  }

  get listeners(): number {
    return [...this.#releaseListeners.values()].reduce((sum, each) => sum + each.size, this.handOffs.count);
  }

  get isDown(): boolean {
    return this.#isHanging || this.link.isDisconnected;
  }

  send(request: NodeRequest, timeoutMs: number, handler: ReplyHandler, failIfHanging = false): void {
    if (this.link.isDisconnected || (failIfHanging && this.#isHanging)) {
      this.#releases.requestNotSent(request);
      return queueMicrotask(() => handler.onFailure(this, { reason: 'not connected' }));
    }
    const call = this.#startCall({ request, timeoutMs, handler });
    const deliver = (reply: NodeReply | Failure): void => {
      if ('reason' in reply) return void (call.timedOut || handler.onFailure(this, reply));
      if (call.timedOut) handler.onLateReply(this, reply);
      else handler.onReply(this, reply);
    };
    const serve = this.prepare(request);
    const onReply = (reply: NodeReply): void =>
      this.screen(request, reply, (screened) => this.#onReply(call, () => deliver(screened)));
    if (request.verb === 'isDone' && this.#corkedReads) return void this.#corkedReads.push({ serve, onReply });
    this.link.send(
      serve,
      onReply,
      request.verb === 'renew' || request.verb === 'renewShared' ? this.#renewalDelayMs() : 0,
    );
  }

  cork(): void {
    this.#corkedReads = [];
  }

  uncork(): void {
    const reads = this.#corkedReads ?? [];
    this.#corkedReads = undefined;
    if (reads.length === 0) return;
    this.link.send(
      () => reads.map(({ serve }) => serve()),
      (replies) => reads.forEach(({ onReply }, index) => onReply(replies[index]!)),
    );
  }

  renewMany(
    { names, owners, ttlMs }: RenewalBatch,
    timeoutMs: number,
    handler: BatchRenewalHandler,
    failIfHanging = false,
  ): void {
    if (this.link.isDisconnected || (failIfHanging && this.#isHanging)) {
      return queueMicrotask(() => handler.onFailure(this, { reason: 'not connected' }));
    }
    const call = this.#startCall({ timeoutMs, handler });
    const serve = (): number[] =>
      owners.split('\n').flatMap((owner, index) => {
        if (owner === '') return [];
        const key = LOCK_NAME.exec(names[index]!)![1]!;
        return this.node.serve({ verb: 'renew', key, owner, ttlMs, minToken: 0 }).status === 'yes' ? [] : [index];
      });
    const onRenewed = (refused: number[]): void => void (call.timedOut || handler.onRenewed(this, refused));
    this.link.send(serve, (refused) => this.#onReply(call, () => onRenewed(refused)), this.#renewalDelayMs());
  }

  isSubscribed(key: string): boolean {
    return this.isConfirmed(releaseChannel(key));
  }

  onRelease(key: string, listener: ReleaseListener): () => void {
    const channel = releaseChannel(key);
    const listeners = this.#releaseListeners.get(channel) ?? new Set();
    this.#releaseListeners.set(channel, listeners.add(listener));
    if (listeners.size === 1) {
      this.subscribe(channel, (releasedBy) => [...listeners].forEach((each) => each(releasedBy)));
    }
    return () => {
      listeners.delete(listener);
      if (listeners.size > 0 || this.#releaseListeners.get(channel) !== listeners) return;
      this.#releaseListeners.delete(channel);
      this.#subscriptions.delete(channel);
      this.#confirmed.delete(channel);
    };
  }

  subscribe(channel: string, listener: MessageListener): void {
    this.#subscriptions.set(channel, listener);
    this.#sendSubscribe(channel);
  }

  hasSubscription(channel: string): boolean {
    return this.#subscriptions.has(channel);
  }

  isConfirmed(channel: string): boolean {
    return this.#confirmed.has(channel);
  }

  /** The connection is lost. All open requests fail, and no messages arrive until it is restored. */
  disconnected(): void {
    this.#confirmed.clear();
    this.process.run(() => {
      for (const { cancelTimeout, request, timedOut, handler } of this.#calls) {
        cancelTimeout();
        if (request) this.#releases.requestNotAnswered(request);
        if (!timedOut) handler.onFailure(this, { reason: 'connection lost' });
      }
      this.#calls.clear();
    });
  }

  reconnected(): void {
    this.disconnected();
    this.process.run(() => {
      this.connectionReady();
      this.#onRecovery();
      for (const channel of this.#subscriptions.keys()) this.#sendSubscribe(channel);
    });
  }

  async close(): Promise<void> {
    this.#releaseListeners.clear();
    this.#subscriptions.clear();
    this.#confirmed.clear();
  }

  protected connectionReady(): void {
    // The node itself knows when it has lost its data.
  }

  /** Returns what the node does when the request arrives. */
  protected prepare(request: NodeRequest): () => NodeReply {
    return () => this.node.serve(request);
  }

  protected screen(_request: NodeRequest, reply: NodeReply, deliver: (reply: NodeReply | Failure) => void): void {
    deliver(reply);
  }

  #startCall(settings: Pick<Call, 'request' | 'timeoutMs' | 'handler'>): Call {
    const call: Call = { ...settings, timedOut: false, cancelTimeout: () => undefined };
    this.#calls.add(call);
    call.cancelTimeout = this.process.timers.start(() => {
      call.timedOut = true;
      this.#isHanging = true;
      call.handler.onFailure(this, { reason: 'no answer in time' });
    }, call.timeoutMs);
    return call;
  }

  #renewalDelayMs(): number {
    const onNextRenewal = this.onNextRenewal;
    this.onNextRenewal = undefined;
    return onNextRenewal?.() ?? 0;
  }

  /** Like `RedisNode`, sends the releases that the node missed when it answers again. */
  #onReply(call: Call, handle: () => void): void {
    if (!this.#calls.delete(call)) return; // the connection of this call was lost
    call.cancelTimeout();
    handle();
    if (!this.#isHanging || [...this.#calls].some(({ timedOut }) => timedOut)) return;
    if (!call.timedOut) this.#onRecovery();
    else if (!this.#releases.repeatOwed()) this.send(PING, call.timeoutMs, IGNORE_REPLY);
  }

  #onRecovery(): void {
    this.#isHanging = false;
    this.#releases.nodeRecovered();
  }

  #sendSubscribe(channel: string): void {
    this.link.send(
      () => this.node.subscribe(this.#subscriber),
      () => {
        const listener = this.#subscriptions.get(channel);
        if (!listener) return;
        this.#confirmed.add(channel);
        listener(undefined);
      },
    );
  }

  readonly #subscriber = (channel: string, message: string): boolean => {
    if (!this.process.alive || !this.#subscriptions.has(channel)) return false;
    this.link.push(() => this.#subscriptions.get(channel)?.(message));
    return !this.listensOnReplica;
  };
}
