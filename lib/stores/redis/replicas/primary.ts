import { randomUUID } from 'node:crypto';
import { BlockRetries } from '../../../common/block-retries.js';
import { FailureError } from '../../../common/failure.js';
import type { Timers } from '../../../common/runtime.js';
import type { ReplicaHealth } from '../../lock-store.js';
import { awaitReply } from '../node/connection-problems.js';
import { timeoutsForCopy } from '../node/connection.js';
import { probeName } from '../node/key-names.js';
import { classify, isRedirection, NO_SERVER_FOR_SLOT } from '../node/node-errors.js';
import { keyPrefixOf, type RedisClient, type Server } from '../redis-client.js';
import { serverAt } from './cluster-slots.js';
import { tooFewReplicas, WaitConnection, type WaitingClient, type Write } from './wait-connection.js';

export interface PrimarySettings {
  /** The name of the node. */
  readonly name: string;
  /** How many replicas must acknowledge a write. 0 without the option. */
  readonly replicas: number;
  /** How long they may take. */
  readonly timeoutMs: number;
  /** Whether the lock module opened the client, and so may reconnect it. */
  readonly own: boolean;
  readonly root: string;
  readonly log: (message: string) => void;
  /** Gets the warning that the option is too low, after each check. */
  readonly logOnce: (message: string) => void;
  /** Gets what is wrong with the node, as the rest of a sentence that begins with its name. */
  readonly warn: (problem: string) => void;
}

export interface PrimaryListener {
  replicasMissing(reason: string): void;
  /** The address leads to another server than before, or may do so. */
  replaced(): void;
}

const WRITE_PROBE = "redis.call('SET', KEYS[1], '', 'PX', ARGV[1]) return 0";
const READ_PROBE = "return redis.call('GET', KEYS[1]) and 1 or 0";
/** Long enough for the other connection to read it. */
const PROBE_MS = 5000;
const STILL_ON_OLD_PRIMARY =
  'was replaced, but your client is still connected to the old primary. Reconnect the client, or pass a URL or options in `nodes`, so that the module does that.';

/** The primary behind the address of a node, or that of one shard: how many replicas it has, and whether they answer. */
export class Primary {
  /** Undefined if the server does not say it. */
  connected: number | undefined;
  /** Why too few replicas answer. Undefined while enough of them do. */
  missingReason: string | undefined;
  /** Changes when a replica is promoted, or the server restarts. */
  #replicationId: string | undefined;
  /** Whether the server has not been asked since the client connected. */
  #isUnknown = true;
  /** Both connect on demand. They are separate, so that a grant never waits for a check. */
  readonly #writes: WaitConnection;
  readonly #checks: WaitConnection;

  constructor(
    private readonly client: RedisClient,
    /** Empty unless the client is that of a Cluster. */
    readonly address: string,
    /** The name of a lock that this primary stores. */
    public lockName: string,
    private readonly settings: PrimarySettings,
    private readonly listener: PrimaryListener,
    private readonly timers: Timers,
  ) {
    const waitSettings = {
      replicas: settings.replicas,
      timeoutMs: settings.timeoutMs,
      duplicate: (options: object) => this.#duplicate(options),
      // The time limit of the new connection ends the retries.
      onConnected: (newClient: WaitingClient) =>
        this.#compareServers(newClient, new BlockRetries(timers, Number.POSITIVE_INFINITY)),
      onSlow: () => void this.#failIfDisconnected(),
      onMissing: (error: Error) => this.#setMissing(error),
    };
    this.#writes = new WaitConnection(waitSettings, timers);
    this.#checks = new WaitConnection(waitSettings, timers);
  }

  get health(): ReplicaHealth {
    const { address, connected, missingReason } = this;
    const required = this.settings.replicas;
    return {
      ...(address === '' ? {} : { primary: address }),
      ...(connected === undefined ? {} : { connected }),
      required,
      ...(required === 0 ? {} : { answering: missingReason === undefined }),
    };
  }

  get isChecking(): boolean {
    return this.#checks.isBusy;
  }

  clientConnected(): void {
    this.#isUnknown = true;
    if (this.client.isCluster) return;
    this.#writes.disconnect();
    this.#checks.disconnect();
  }

  /** Resolves with the reply to the write when enough replicas have it. */
  replicate(write: Write, timeoutMs: number): Promise<unknown> {
    return this.#writes.replicate(write, timeoutMs);
  }

  /** Resolves when enough replicas have all earlier writes of this primary. */
  async probe(timeoutMs: number, lockName = this.lockName): Promise<void> {
    await this.#checks.replicate({ text: WRITE_PROBE, keyCount: 1, args: [`${lockName}:replicas`, '1'] }, timeoutMs);
  }

  /** Updates the state. Rejects with the reason if the primary can't grant locks with the option `replicas`. */
  async check(timeoutMs: number): Promise<void> {
    const counted = this.#count(timeoutMs);
    if (this.settings.replicas === 0) return counted;
    const probed = this.probe(timeoutMs).catch((error: unknown) => {
      // The slot of the probe is moving. The replicas have answered, or the error would be about them.
      if (!this.client.isCluster || !isRedirection(classify(error))) throw error;
    });
    await Promise.all([probed, this.#writes.open()]).finally(() => counted);
    if (this.missingReason === undefined) return;
    this.missingReason = undefined;
    // The replica may have connected while the probe waited.
    await this.#count(timeoutMs);
  }

  close(): void {
    this.#writes.close();
    this.#checks.close();
  }

  async #count(timeoutMs: number): Promise<void> {
    const findSuccessor = (): void => {
      if (this.client.status === 'ready' && !this.#checks.isClosed) this.client.refreshSlotsCache?.();
    };
    const info = await awaitReply(this.#readInfo(), timeoutMs, this.timers, findSuccessor).catch(() => '');
    // A demoted primary has the id of its successor, although the client has not followed yet.
    const ofPrimary = /^role:master/m.test(info) ? info : '';
    const connected = /^connected_slaves:(\d+)/m.exec(ofPrimary)?.[1];
    const id = /^master_replid:(?!0+\b)(\w+)/m.exec(ofPrimary)?.[1];
    const isReplaced = id === undefined ? this.#isUnknown : id !== this.#replicationId;
    this.connected = connected === undefined ? undefined : Number(connected);
    this.#replicationId = id ?? this.#replicationId;
    this.#isUnknown = false;
    if (isReplaced) this.listener.replaced();
  }

  async #readInfo(): Promise<string> {
    // A client of the application would queue the command.
    if (this.client.status !== 'ready') return '';
    return String(await this.#server().info?.('replication'));
  }

  /** WAIT takes its whole timeout even if no replica is connected. */
  async #failIfDisconnected(): Promise<void> {
    if (this.missingReason !== undefined) return;
    const { replicas, timeoutMs } = this.settings;
    await this.#count(timeoutMs);
    if (this.connected === undefined || this.connected >= replicas) return;
    this.#setMissing(tooFewReplicas(replicas, `(${this.connected} connected)`));
  }

  #setMissing(error: Error): void {
    if (this.missingReason !== undefined) return;
    this.missingReason = this.address === '' ? error.message : `on its primary ${this.address}, ${error.message}`;
    this.listener.replicasMissing(this.missingReason);
    this.#writes.fail(new FailureError({ reason: this.missingReason }));
    this.#checks.fail(new FailureError({ reason: this.missingReason }));
  }

  #server(): Server {
    const server = serverAt(this.client, this.address);
    if (!server) throw new FailureError(NO_SERVER_FOR_SLOT);
    return server;
  }

  #duplicate(options: object): WaitingClient {
    const server = this.#server();
    const keyPrefix = keyPrefixOf(this.client);
    return server.duplicate!({ ...timeoutsForCopy(server), ...options, keyPrefix }) as WaitingClient;
  }

  /** Reconnects the client if it doesn't see what a new connection writes: then its server was replaced. */
  async #compareServers(newClient: WaitingClient, retries: BlockRetries): Promise<void> {
    const { client, settings } = this;
    if (client.isCluster || client.status !== 'ready') return;
    const name = `${probeName(settings.root)}:${randomUUID()}`;
    await newClient.eval(WRITE_PROBE, 1, name, String(PROBE_MS));
    const found = await client.eval(READ_PROBE, 1, name);
    if (String(found) !== '0') return;
    // If its writer doesn't find the probe either, it has expired.
    const hasExpired = retries.take() && String(await newClient.eval(READ_PROBE, 1, name)) === '0';
    if (hasExpired) return this.#compareServers(newClient, retries);
    if (!settings.own) settings.warn(STILL_ON_OLD_PRIMARY);
    else if (client.status === 'ready' && !this.#checks.isClosed) client.disconnect(true);
    // Acknowledgments on this connection would say nothing about the writes of the client.
    throw new FailureError({ reason: 'its client was connected to a primary that has been replaced' });
  }
}
