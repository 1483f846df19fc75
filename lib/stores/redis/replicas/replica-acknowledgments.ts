import { randomUUID } from 'node:crypto';
import type { Timers } from '../../../common/runtime.js';
import { lockName, probeName } from '../node/key-names.js';
import type { LockNode, NodeReply, NodeRequest, ReplyHandler } from '../node/lock-node.js';
import { LockScripts } from '../node/lock-scripts.js';
import { FENCE_RETENTION_MS } from '../node/lua.js';
import type { MissedRequest } from '../node/missed-releases.js';
import { reasonOf } from '../node/node-errors.js';
import { ReplyParser } from '../node/reply-parser.js';
import { addressOf, serversOf, type RedisClient, type Server } from '../redis-client.js';
import { primaryOf } from './cluster-slots.js';
import { WaitConnection, type WaitingClient, type Write } from './wait-connection.js';

export interface AcknowledgmentSettings {
  /** How many replicas must acknowledge a write. */
  readonly replicas: number;
  /** Whether the lock module opened the client, and so may reconnect it. */
  readonly own: boolean;
  readonly root: string;
  /** Gets what is wrong with the node, as the rest of a sentence that begins with its name. */
  readonly warn: (problem: string) => void;
}

const CHECK_TIMEOUT_MS = 1000;
const WRITE_PROBE = "redis.call('SET', KEYS[1], '', 'PX', ARGV[1]) return 0";
const READ_PROBE = "return redis.call('GET', KEYS[1]) and 1 or 0";
/** Long enough for the other connection to read it. */
const PROBE_MS = 5000;
const STILL_ON_OLD_PRIMARY =
  'was replaced, but your client is still connected to the old primary. Reconnect the client, or pass a URL or options in `nodes`, so that the module does that.';
const NOT_CONFIRMED = 'the lock was gone before its replicas had acknowledged it, as after a failover';

/**
 * The option `replicas`: a node says yes to a grant, a transfer or a mark only when enough replicas have it.
 *
 * After the reply, a second connection repeats the write for the same owner, and then sends WAIT. If the server accepts
 * that write, it has the first one as well, and so has each replica that acknowledges it. That also holds if a failover
 * came in between. Renewals and releases stay on the first connection, and wait for no replica.
 */
export class ReplicaAcknowledgments {
  /** Called with a release that no replica has acknowledged. A failover would bring its lock back. */
  onUnacknowledged: ((release: MissedRequest) => void) | undefined = undefined;
  /** By the address of the primary. Only a Cluster has several. */
  readonly #connections = new Map<string, WaitConnection>();
  readonly #scripts: LockScripts;
  readonly #parser: ReplyParser;
  readonly #keyPrefix: string;
  #check: Promise<unknown> = Promise.resolve();
  #isClosed = false;

  constructor(
    private readonly client: RedisClient,
    private readonly settings: AcknowledgmentSettings,
    private readonly timers: Timers,
  ) {
    // None of the repeated requests depends on the quarantine.
    this.#scripts = new LockScripts(0, FENCE_RETENTION_MS, client.isCluster, settings.root);
    this.#parser = new ReplyParser(client, 0);
    this.#keyPrefix = ((client.options as { keyPrefix?: string | Buffer } | undefined)?.keyPrefix ?? '').toString();
  }

  /** Returns a handler that passes a success on only after the acknowledgments, and reports a failure without them. */
  guard(request: NodeRequest, timeoutMs: number, handler: ReplyHandler): ReplyHandler {
    if (request.verb === 'renew' || request.verb === 'renewShared') this.checkPrimary(timeoutMs);
    if (request.verb === 'release' || request.verb === 'unshare')
      return this.#watchRelease(request, timeoutMs, handler);
    const isWritingPing = request.verb === 'ping' && request.ttlMs > 0;
    const repetition = repetitionOf(request);
    if (!repetition && !isWritingPing) return handler;
    const onReply = (node: LockNode, reply: NodeReply): void => {
      if (reply.status !== 'yes') return handler.onReply(node, reply);
      (repetition ? this.#repeat(repetition, timeoutMs) : this.#probe(timeoutMs)).then(
        () => handler.onReply(node, reply),
        (error: unknown) => handler.onFailure(node, reasonOf(error)),
      );
    };
    return withOnReply(handler, onReply);
  }

  /**
   * Call this with each renewal, which doesn't wait for it. A replaced primary that still accepts writes would renew
   * locks for ever. It gets no acknowledgment, so the next connection finds out where the address leads now.
   */
  checkPrimary(timeoutMs: number): void {
    // A primary of a Cluster learns from the others that it was replaced.
    if (this.client.isCluster) return;
    const connection = this.#connectionTo(this.client as Server);
    if (connection.isBusy) return;
    this.#probe(timeoutMs)
      .catch(() => this.#probe(timeoutMs))
      .catch(() => undefined); // the next grant or health check reports it
  }

  /** Call this when the client has a new connection. Follows it, and warns if a primary can't get acknowledgments. */
  clientConnected(): void {
    const checks = serversOf(this.client).map(async (server) => {
      const connection = this.#connectionTo(server);
      if (!this.client.isCluster) connection.disconnect();
      await connection.replicate(undefined, CHECK_TIMEOUT_MS);
    });
    this.#check = Promise.all(checks).catch((error: unknown) => {
      if (!this.#isClosed) this.settings.warn(`grants no locks at present: ${reasonOf(error)}.`);
    });
  }

  async whenChecked(): Promise<void> {
    await this.#check;
  }

  close(): void {
    this.#isClosed = true;
    for (const connection of this.#connections.values()) connection.close();
  }

  /** The caller doesn't wait for the replicas, because a forgotten release only keeps a key taken. */
  #watchRelease(request: NodeRequest, timeoutMs: number, handler: ReplyHandler): ReplyHandler {
    return withOnReply(handler, (node, reply) => {
      handler.onReply(node, reply);
      const name = lockName(request.key, this.settings.root);
      this.#probe(timeoutMs, name).catch(() => this.onUnacknowledged?.({ request, timeoutMs }));
    });
  }

  async #repeat(request: NodeRequest, timeoutMs: number): Promise<void> {
    const name = lockName(request.key, this.settings.root);
    const reply = this.#parser.parse(request, await this.#replicate(name, this.#scripts.buildCall(request), timeoutMs));
    if (typeof reply === 'string') throw new Error(reply);
    if (reply.status !== 'yes') throw new Error(NOT_CONFIRMED);
  }

  /** Resolves when the replicas have all earlier writes of the primary that has this lock. */
  async #probe(timeoutMs: number, lock = probeName(this.settings.root)): Promise<void> {
    const name = `${lock}:replicas`;
    await this.#replicate(name, { text: WRITE_PROBE, keyCount: 1, args: [name, '1'] }, timeoutMs);
  }

  async #replicate(name: string, write: Write, timeoutMs: number): Promise<unknown> {
    const server = primaryOf(this.client, this.#keyPrefix + name);
    if (!server) throw new Error('CLUSTERDOWN No server has the slot of this key');
    return this.#connectionTo(server).replicate(write, timeoutMs);
  }

  #connectionTo(server: Server): WaitConnection {
    const address = this.client.isCluster ? addressOf(server) : '';
    let connection = this.#connections.get(address);
    if (!connection) {
      const onConnected = (client: WaitingClient): Promise<void> => this.#compareServers(client);
      const settings = { replicas: this.settings.replicas, keyPrefix: this.#keyPrefix, onConnected };
      connection = new WaitConnection(server, settings, this.timers);
      this.#connections.set(address, connection);
      if (this.#isClosed) connection.close();
    }
    return connection;
  }

  /** Reconnects the client if it doesn't see what a new connection writes: then its server was replaced. */
  async #compareServers(newClient: WaitingClient): Promise<void> {
    const { client, settings } = this;
    if (client.isCluster || client.status !== 'ready') return;
    const name = `${probeName(settings.root)}:${randomUUID()}`;
    await newClient.eval(WRITE_PROBE, 1, name, String(PROBE_MS));
    const found = await client.eval(READ_PROBE, 1, name);
    if (String(found) !== '0' || this.#isClosed) return;
    if (settings.own) client.disconnect(true);
    else settings.warn(STILL_ON_OLD_PRIMARY);
    // Acknowledgments on this connection would say nothing about the writes of the client.
    throw new Error('its client was connected to a primary that has been replaced');
  }
}

function withOnReply(handler: ReplyHandler, onReply: ReplyHandler['onReply']): ReplyHandler {
  return {
    onReply,
    onFailure: (node, reason) => handler.onFailure(node, reason),
    onLateReply: (node, reply) => handler.onLateReply(node, reply),
  };
}

/** Returns a write that succeeds only on a server where this request has succeeded. Undefined if none is needed. */
function repetitionOf(request: NodeRequest): NodeRequest | undefined {
  const { verb, key, owner, ttlMs, minToken, newOwner } = request;
  if (verb === 'markDone' || verb === 'raiseFence') return request;
  if (verb === 'acquire' || verb === 'queue') return { verb: 'renew', key, owner, ttlMs, minToken: 0 };
  if (verb === 'transfer') return { verb: 'renew', key, owner: newOwner!, ttlMs, minToken: 0 };
  // Without a token, the request only repairs a lock that a majority of the nodes has.
  return verb === 'share' && minToken > 0 ? { verb: 'renewShared', key, owner, ttlMs, minToken: 0 } : undefined;
}
