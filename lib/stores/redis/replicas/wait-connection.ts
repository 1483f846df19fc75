import { BlockRetries } from '../../../common/block-retries.js';
import { FailureError, type Failure } from '../../../common/failure.js';
import { withTimeout } from '../../../common/promises.js';
import { runInBackground, type Timers } from '../../../common/runtime.js';
import { ServerTimeout } from '../../../common/server-timeout.js';
import type { ScriptCall } from '../node/lock-scripts.js';
import { classify, CONNECTION_LOST, isClientTimeout, textOf } from '../node/node-errors.js';
import { unexpectedReply } from '../node/reply-parser.js';
import { ignoreFurtherSocketErrors } from '../node/socket-errors.js';
import type { RedisClient } from '../redis-client.js';

export type Write = Pick<ScriptCall, 'text' | 'keyCount' | 'args'>;

export interface WaitingClient extends Pick<RedisClient, 'eval' | 'disconnect' | 'on'> {
  wait(replicas: number, timeoutMs: number): Promise<unknown>;
}

export interface WaitSettings {
  /** How many replicas must acknowledge a write. */
  readonly replicas: number;
  /** How long they may take. */
  readonly timeoutMs: number;
  /** Opens a connection to the primary, with these options. */
  readonly duplicate: (options: object) => WaitingClient;
  /** Called with each new connection, before its first write. */
  readonly onConnected: (client: WaitingClient) => Promise<void>;
  /** Called when the replicas take longer than healthy ones do. */
  readonly onSlow: () => void;
  /** Called when they have not answered in time, before the writes are rejected. */
  readonly onMissing: (error: Error) => void;
}

interface PendingWrite {
  readonly write: Write;
  readonly resolve: (reply: unknown) => void;
  readonly reject: (error: Error) => void;
}

interface Connection {
  readonly client: WaitingClient;
  readonly ready: Promise<void>;
  /** Rejects `ready` and the present round. A client doesn't do that while its server hangs. */
  readonly onEnd: Set<(error: Error) => void>;
}

/** WAIT only covers the writes of its own connection, so the client must never continue on another one. */
const SINGLE_CONNECTION = {
  lazyConnect: false,
  enableOfflineQueue: false,
  enableAutoPipelining: false,
  autoResendUnfulfilledCommands: false,
  retryStrategy: null,
  sentinelRetryStrategy: null,
  reconnectOnError: null,
  failoverDetector: false,
  maintNotifications: 'disabled',
  commandTimeout: undefined,
  socketTimeout: undefined,
};

/** Enough to pass over two Sentinels that hang. */
const CONNECT_LIMIT_MS = 6000;
/** How much longer than its WAIT a round may take, before the connection counts as broken. */
const ROUND_GRACE_MS = 2000;
const SLOW_MS = 100;
/** A write may arrive just after a round has begun, and the replicas have the whole timeout for each round. */
const ROUNDS_PER_WRITE = 2;

/**
 * Runs writes on one primary, and waits until its replicas have acknowledged them. WAIT blocks its connection, so this is
 * another one than that of the locks. It carries one round at a time: all writes that have arrived, and one WAIT.
 */
export class WaitConnection {
  readonly #pending = new Set<PendingWrite>();
  #connection: Connection | undefined;
  #state: 'idle' | 'busy' | 'closed' = 'idle';

  constructor(
    private readonly settings: WaitSettings,
    private readonly timers: Timers,
  ) {}

  get isBusy(): boolean {
    return this.#state === 'busy';
  }

  get isClosed(): boolean {
    return this.#state === 'closed';
  }

  /** Connects in advance, so that the next write need not wait for that. */
  async open(): Promise<void> {
    await this.#whenConnected();
  }

  /** Resolves with the reply to the write when enough replicas have it. Rejects with the reason otherwise. */
  replicate(write: Write, timeoutMs: number): Promise<unknown> {
    if (this.#state === 'closed') return Promise.reject(new FailureError(CONNECTION_LOST));
    const limitMs = ROUNDS_PER_WRITE * timeoutMs;
    let timeout: ServerTimeout;
    return new Promise((resolve, reject) => {
      const pending = { write, resolve, reject };
      timeout = new ServerTimeout(this.timers, limitMs, () => {
        this.#pending.delete(pending);
        const { message } = tooFewReplicas(this.settings.replicas, `within ${Math.round(limitMs)} ms`);
        reject(new FailureError(timeout.explain(message)));
      });
      this.#pending.add(pending);
      if (this.#state === 'idle') void this.#runRounds();
    }).finally(() => timeout.cancel());
  }

  /** Ends the present connection. The next round opens one to the server that the address leads to then. */
  disconnect(error: Error = new FailureError(CONNECTION_LOST)): void {
    const connection = this.#connection;
    if (!connection) return;
    this.#connection = undefined;
    for (const reject of connection.onEnd) reject(error);
    connection.client.disconnect();
  }

  /** Rejects all writes that wait at present. */
  fail(error: Error): void {
    if (this.isBusy) this.disconnect(error);
    for (const { reject } of this.#takePending()) reject(error);
  }

  close(): void {
    this.fail(new FailureError(CONNECTION_LOST));
    this.#state = 'closed';
    this.disconnect();
  }

  #takePending(): PendingWrite[] {
    const pending = [...this.#pending];
    this.#pending.clear();
    return pending;
  }

  async #runRounds(): Promise<void> {
    this.#state = 'busy';
    while (this.#pending.size > 0) {
      const round = this.#takePending();
      let connection: Connection | undefined;
      try {
        connection = await this.#whenConnected();
        await this.#runRound(round, connection);
      } catch (error) {
        // The server may be a primary that was replaced.
        if (connection === this.#connection) this.disconnect();
        for (const { reject } of round) reject(error as Error);
      }
    }
    if (this.isBusy) this.#state = 'idle';
  }

  async #runRound(round: readonly PendingWrite[], connection: Connection): Promise<void> {
    const { replicas, timeoutMs, onSlow, onMissing } = this.settings;
    const { client } = connection;
    const replies = Promise.allSettled(
      round.map(async ({ write }) => client.eval(write.text, write.keyCount, ...write.args)),
    );
    const waited = client.wait(replicas, Math.ceil(timeoutMs)).catch((error: unknown) => {
      throw new FailureError(toWaitFailure(error));
    });
    const cancelTimer = this.timers.start(onSlow, SLOW_MS);
    const count = await this.#await(waited, timeoutMs + ROUND_GRACE_MS, connection.onEnd).finally(cancelTimer);
    if (!/^\d+$/.test(String(count))) throw new FailureError(unexpectedReply(count));
    if (Number(count) < replicas) {
      const error = tooFewReplicas(replicas, `within ${Math.round(timeoutMs)} ms`);
      onMissing(error);
      throw error;
    }
    for (const [index, reply] of (await replies).entries()) {
      if (reply.status === 'fulfilled') round[index]!.resolve(reply.value);
      else round[index]!.reject(reply.reason as Error);
    }
  }

  /** Returns the present connection, or a new one. */
  #connect(): Connection {
    if (this.#state === 'closed') throw new FailureError(CONNECTION_LOST);
    if (this.#connection) return this.#connection;
    const client = runInBackground(() => this.settings.duplicate(SINGLE_CONNECTION));
    const end = (error?: Error): void => {
      if (this.#connection?.client === client) this.disconnect(error);
    };
    ignoreFurtherSocketErrors(client);
    client.on('error', end);
    client.on('close', () => end());
    client.on('end', () => end());
    const checked = new Promise((resolve) => client.on('ready', resolve)).then(() => this.settings.onConnected(client));
    const onEnd = new Set<(error: Error) => void>();
    const ready = this.#await(checked, CONNECT_LIMIT_MS, onEnd);
    ready.catch(end);
    return (this.#connection = { client, ready, onEnd });
  }

  /** Resolves with a connection that is ready. One that fails to get ready ends itself. */
  async #whenConnected(): Promise<Connection> {
    const retries = new BlockRetries(this.timers, 1);
    for (;;) {
      const connection = this.#connect();
      try {
        await connection.ready;
        return connection;
      } catch (error) {
        if (!isClientTimeout(classify(error)) || !retries.take()) throw error;
      }
    }
  }

  /** Settles like `step`, but rejects after `limitMs`, or when the connection ends. */
  #await<T>(step: Promise<T>, limitMs: number, onEnd: Connection['onEnd']): Promise<T> {
    let listener: (error: Error) => void;
    const untilEnd = new Promise<T>((resolve, reject) => {
      onEnd.add((listener = reject));
      step.then(resolve, reject);
    });
    return withTimeout(untilEnd, limitMs, this.timers).finally(() => onEnd.delete(listener));
  }
}

export function tooFewReplicas(replicas: number, detail: string): Error {
  const missing = replicas === 1 ? 'no replica has' : `fewer than ${replicas} replicas have`;
  return new FailureError({
    reason: `${missing} acknowledged a write ${detail}, which the option \`replicas\` requires. INFO replication lists the replicas. For a server that is meant to have none, set the option to 0`,
  });
}

const UNSUPPORTED = /unknown command|not supported|unsupported|not allowed/i;

function toWaitFailure(error: unknown): Failure {
  const { reason, kind } = classify(error);
  if (kind === 'permission')
    return {
      reason: 'NOPERM its user may not use WAIT, which the option `replicas` needs: add +wait',
      kind,
      serverCode: 'NOPERM',
    };
  if (UNSUPPORTED.test(textOf(error))) {
    return {
      reason:
        'ERR unknown command: it does not offer WAIT, which the option `replicas` needs: use another server, or remove the option',
      kind: 'permanent',
      serverCode: 'ERR',
    };
  }
  return {
    reason: `WAIT failed, which the option \`replicas\` needs: ${reason}`,
    kind: kind === 'certificate' ? kind : 'temporary',
    serverCode: 'WAIT',
  };
}
