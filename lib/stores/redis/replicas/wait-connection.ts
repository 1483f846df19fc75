import { withTimeout } from '../../../common/promises.js';
import { setImmediate, type Timers } from '../../../common/runtime.js';
import type { ScriptCall } from '../node/lock-scripts.js';
import { CONNECTION_LOST, isPermissionError, reasonOf } from '../node/node-errors.js';
import { unexpectedReply } from '../node/reply-parser.js';
import type { RedisClient, Server } from '../redis-client.js';

export type Write = Pick<ScriptCall, 'text' | 'keyCount' | 'args'>;

export interface WaitingClient extends Pick<RedisClient, 'eval' | 'disconnect' | 'on'> {
  wait(replicas: number, timeoutMs: number): Promise<unknown>;
}

export interface WaitSettings {
  /** How many replicas must acknowledge a write. */
  readonly replicas: number;
  readonly keyPrefix: string;
  /** Called with each new connection, before its first write. */
  readonly onConnected: (client: WaitingClient) => Promise<void>;
}

interface PendingWrite {
  readonly write: Write | undefined;
  readonly timeoutMs: number;
  readonly resolve: (reply: unknown) => void;
  readonly reject: (error: Error) => void;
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
  commandTimeout: undefined,
};

/** How much longer than its WAIT a round may take, including a new connection, before that counts as broken. */
const ROUND_GRACE_MS = 2000;

/**
 * Runs writes on one primary, and waits until its replicas have acknowledged them. WAIT blocks its connection, so this is
 * another one than that of the locks. It carries one round at a time: all writes that have arrived, and one WAIT.
 */
export class WaitConnection {
  readonly #pending = new Set<PendingWrite>();
  #connection: { readonly client: WaitingClient; readonly ready: Promise<void> } | undefined;
  #state: 'idle' | 'busy' | 'closed' = 'idle';

  constructor(
    private readonly server: Server,
    private readonly settings: WaitSettings,
    private readonly timers: Timers,
  ) {}

  get isBusy(): boolean {
    return this.#state === 'busy';
  }

  /**
   * Resolves with the reply to the write when enough replicas have it. Without a write, only checks that there are
   * enough replicas. Rejects with the reason otherwise, after `timeoutMs` at the latest.
   */
  replicate(write: Write | undefined, timeoutMs: number): Promise<unknown> {
    if (this.#state === 'closed') return Promise.reject(new Error(CONNECTION_LOST));
    let cancelTimer: () => void;
    return new Promise((resolve, reject) => {
      const pending = { write, timeoutMs, resolve, reject };
      const expire = (): void => {
        this.#pending.delete(pending);
        reject(this.#tooFewReplicas(timeoutMs));
      };
      // After a blockage, timers run before sockets are read. So wait until then: the reply may be there.
      cancelTimer = this.timers.start(() => void setImmediate(expire), timeoutMs, true);
      this.#pending.add(pending);
      if (this.#state === 'idle') void this.#runRounds();
    }).finally(() => cancelTimer());
  }

  /** Ends the present connection. The next round opens one to the server that the address leads to then. */
  disconnect(): void {
    const connection = this.#connection;
    this.#connection = undefined;
    connection?.client.disconnect();
  }

  close(): void {
    this.#state = 'closed';
    this.disconnect();
    for (const { reject } of this.#takePending()) reject(new Error(CONNECTION_LOST));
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
      const waitMs = Math.ceil(round.reduce((longest, { timeoutMs }) => Math.max(longest, timeoutMs), 1));
      try {
        await withTimeout(this.#runRound(round, waitMs), waitMs + ROUND_GRACE_MS, this.timers);
      } catch (error) {
        // The server may be a primary that was replaced.
        this.disconnect();
        for (const { reject } of round) reject(error as Error);
      }
    }
    if (this.isBusy) this.#state = 'idle';
  }

  async #runRound(round: readonly PendingWrite[], waitMs: number): Promise<void> {
    const { client, ready } = (this.#connection ??= this.#connect());
    await ready;
    const replies = Promise.allSettled(
      round.map(async ({ write }) => write && client.eval(write.text, write.keyCount, ...write.args)),
    );
    const count = await client.wait(this.settings.replicas, waitMs).catch((error: unknown) => {
      throw new Error(describeWaitError(reasonOf(error)));
    });
    if (!/^\d+$/.test(String(count))) throw new Error(unexpectedReply(count));
    if (Number(count) < this.settings.replicas) throw this.#tooFewReplicas(waitMs);
    for (const [index, reply] of (await replies).entries()) {
      if (reply.status === 'fulfilled') round[index]!.resolve(reply.value);
      else round[index]!.reject(reply.reason as Error);
    }
  }

  #connect(): { readonly client: WaitingClient; readonly ready: Promise<void> } {
    const { keyPrefix, onConnected } = this.settings;
    const client = this.server.duplicate!({ ...SINGLE_CONNECTION, keyPrefix }) as WaitingClient;
    const ready = new Promise<void>((resolve, reject) => {
      const onEnd = (error: Error = new Error(CONNECTION_LOST)): void => {
        if (this.#connection?.client === client) this.disconnect();
        reject(error);
      };
      client.on('ready', resolve);
      client.on('error', onEnd);
      client.on('close', () => onEnd());
      client.on('end', () => onEnd());
    });
    return { client, ready: ready.then(() => onConnected(client)) };
  }

  #tooFewReplicas(timeoutMs: number): Error {
    const { replicas } = this.settings;
    const missing = replicas === 1 ? 'no replica has' : `fewer than ${replicas} replicas have`;
    return new Error(
      `${missing} acknowledged a write within ${Math.round(timeoutMs)} ms, which the option \`replicas\` requires. INFO replication lists the replicas. For a server that is meant to have none, set the option to 0`,
    );
  }
}

const UNSUPPORTED = /unknown command|not supported|unsupported|not allowed/i;

/** The first two reasons begin like the errors of Redis, so that they count as permanent. */
function describeWaitError(reason: string): string {
  if (isPermissionError(reason))
    return 'NOPERM its user may not use WAIT, which the option `replicas` needs: add +wait';
  if (!UNSUPPORTED.test(reason)) return `WAIT failed, which the option \`replicas\` needs: ${reason}`;
  return 'ERR unknown command: it does not offer WAIT, which the option `replicas` needs: use another server, or remove the option';
}
