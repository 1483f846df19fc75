import { FailureError, type Failure } from '../../../../lib/common/failure.js';
import { DataWitness } from '../../../../lib/stores/redis/node/data-witness.js';
import type { LockNode, NodeReply, NodeRequest, ReplyHandler } from '../../../../lib/stores/redis/node/lock-node.js';
import { QuarantineLog } from '../../../../lib/stores/redis/node/quarantine-log.js';
import type { MessageListener } from '../../../../lib/stores/redis/pubsub/subscriptions.js';
import type { RedisClient } from '../../../../lib/stores/redis/redis-client.js';
import { publishForcedRelease } from '../../../../lib/stores/redis/roll-call/roll-call.js';
import type { Prng } from '../prng.js';
import type { SimulatedProcess } from '../simulated-process.js';
import type { Timeline } from '../timeline.js';
import { ROOT, type RollCallRedis } from './roll-call-redis.js';
import type { Variant } from './scenarios.js';

export interface ConnectionSettings {
  readonly quarantineMs: number;
  /** Whether the server was down when the instance started. */
  readonly hasMetOutage: boolean;
  readonly variant: Variant | undefined;
}

const LOST: Failure = { reason: 'connection lost', kind: 'connection-lost' };

/** One direction of a TCP connection: it delivers in order. */
class Stream {
  #lastAt = 0;

  constructor(
    private readonly timeline: Timeline,
    private readonly prng: Prng,
  ) {}

  send(arrive: () => void): void {
    const { nowMs } = this.timeline;
    this.#lastAt = Math.max(this.#lastAt + 0.001, nowMs + this.prng.between(0.1, 10));
    this.timeline.schedule(this.#lastAt - nowMs, arrive);
  }
}

/** Uses the production `DataWitness` and `RollCall` as `RedisNode` does, on a connection that keeps the order. */
export class Connection implements LockNode {
  readonly name = 'redis';
  readonly prefix = '';
  readonly #witness: DataWitness;
  readonly #requests: Stream;
  readonly #replies: Stream;
  readonly #messages: Stream;
  /** What the process has received and not read. */
  readonly #inbox: (() => void)[] = [];
  readonly #unanswered = new Set<() => void>();
  readonly #listeners = new Map<string, MessageListener>();
  /** The connection as the server and as the process know it. 0 means none. */
  #onServer = 0;
  #inProcess = 0;
  #connections = 0;
  #isSubscribedOnServer = false;
  #isConfirmed = false;

  constructor(
    private readonly redis: RollCallRedis,
    private readonly process: SimulatedProcess,
    private readonly settings: ConnectionSettings,
    timeline: Timeline,
    prng: Prng,
  ) {
    this.#requests = new Stream(timeline, prng);
    this.#replies = new Stream(timeline, prng);
    this.#messages = new Stream(timeline, prng);
    const { quarantineMs, variant } = settings;
    const hasRollCall = !(quarantineMs === 0 && variant === 'no check-in without a quarantine');
    const rules = { trustsNewServer: true, readOnly: false, waitsForReplicas: false, quarantineMs, root: ROOT };
    const { clock, timers } = process;
    const rollCall = hasRollCall ? { id: process.name } : undefined;
    const ignore = (): undefined => undefined;
    this.#witness = new DataWitness(
      this.#client,
      { ...rules, name: this.name, clock, rollCall, log: new QuarantineLog(1, clock, ignore) },
      {
        hasFallback: () => false,
        fallbackNoticesRestart: () => false,
        hasMetOutage: () => settings.hasMetOutage,
        serverDemoted: ignore,
        shardsFound: ignore,
        pauseEnded: ignore,
        writeBack: async () => undefined,
      },
      timers,
    );
  }

  get isDown(): boolean {
    return this.#inProcess === 0;
  }

  get isOpen(): boolean {
    return this.#onServer !== 0;
  }

  get isListening(): boolean {
    return this.isOpen && this.#isSubscribedOnServer;
  }

  open(): void {
    const connection = (this.#onServer = ++this.#connections);
    this.#receive(this.#replies, () => {
      this.#inProcess = connection;
      const checksIn = this.#witness.rollCall !== undefined || this.settings.quarantineMs > 0;
      if (checksIn) this.#witness.connected();
      this.#witness.rollCall?.listen(this);
      this.#call(() => (this.#isSubscribedOnServer = true)).then(
        () => {
          this.#isConfirmed = !this.isDown;
          for (const listener of this.#listeners.values()) listener(undefined);
        },
        () => undefined,
      );
    });
  }

  /** What the server has sent still arrives. */
  break(): void {
    if (!this.isOpen) return;
    this.#onServer = 0;
    this.#isSubscribedOnServer = false;
    this.#receive(this.#replies, () => {
      this.#inProcess = 0;
      this.#isConfirmed = false;
      for (const fail of this.#unanswered) fail();
      this.#unanswered.clear();
    });
  }

  published(channel: string, message: string): void {
    if (this.isListening) this.#receive(this.#messages, () => this.#listeners.get(channel)?.(message));
  }

  subscribe(channel: string, listener: MessageListener): void {
    this.#listeners.set(channel, listener);
  }

  hasSubscription(channel: string): boolean {
    return this.#listeners.has(channel);
  }

  isConfirmed(): boolean {
    return this.#isConfirmed;
  }

  send(request: NodeRequest, _timeoutMs: number, handler: ReplyHandler): void {
    const witness = this.#witness;
    const forgetsMinHold = this.settings.variant === 'minHold is forgotten' && request.verb === 'release';
    witness.rollCall?.grants.requestSent(forgetsMinHold ? { ...request, ttlMs: 0 } : request);
    if (this.isDown) return queueMicrotask(() => handler.onFailure(this, LOST));
    witness.beforeRequest(request);
    const [{ marker }, stamp] = [witness, witness.rollCall?.stamp()];
    const onReply = (reply: NodeReply, isEarly = false): void => {
      if (witness.pending) return void witness.pending.then(() => onReply(reply, true));
      const screened = witness.screen(request, reply, { isEarly, stamp });
      if ('reason' in screened) return handler.onFailure(this, screened);
      witness.replyArrived(request, screened);
      handler.onReply(this, screened);
    };
    this.#call(() => this.redis.serveWithMarker(request, marker, this.settings.quarantineMs)).then(onReply, () =>
      handler.onFailure(this, LOST),
    );
  }

  async announceForcedRelease(key: string, owner: string): Promise<void> {
    await publishForcedRelease(this.#client, ROOT, key, owner).catch(() => undefined);
  }

  async close(): Promise<void> {
    this.#witness.close();
    await this.#witness.rollCall?.leave().catch(() => undefined);
  }

  get #client(): RedisClient {
    const evaluate = (script: string, keyCount: number, ...args: string[]): Promise<unknown> =>
      this.#call(() => this.redis.eval(script, args.slice(0, keyCount), args.slice(keyCount)));
    const status = { get: () => (this.isDown ? 'reconnecting' : 'ready') };
    return Object.defineProperty({ eval: evaluate }, 'status', status) as unknown as RedisClient;
  }

  #call<T>(serve: () => T): Promise<T> {
    const connection = this.#inProcess;
    return new Promise((resolve, reject) => {
      const fail = (): void => reject(new FailureError(LOST));
      if (connection === 0) return fail();
      this.#unanswered.add(fail);
      this.#requests.send(() => {
        if (connection !== this.#onServer) return;
        const reply = serve();
        this.#receive(this.#replies, () => this.#unanswered.delete(fail) && resolve(reply));
      });
    });
  }

  /** After a pause, a process runs its callbacks in any order, but reads a socket in order. */
  #receive(stream: Stream, read: () => void): void {
    stream.send(() => {
      this.#inbox.push(read);
      this.process.run(() => this.#inbox.shift()!());
    });
  }
}
