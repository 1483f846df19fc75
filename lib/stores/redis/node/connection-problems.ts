import { createConnection } from 'node:net';
import type { Failure } from '../../../common/failure.js';
import { withTimeout } from '../../../common/promises.js';
import type { Timers } from '../../../common/runtime.js';
import { ONE_REQUEST } from '../../../common/server-timeout.js';
import type { RedisClient } from '../redis-client.js';
import { DEFAULTS } from './connection.js';
import { classify, LOADING, withConnectionHint } from './node-errors.js';
import { ignoreFurtherSocketErrors } from './socket-errors.js';

/** A server that is up answers such a question at once. */
const DIAGNOSIS_TIMEOUT_MS = 100;
/** A new connection takes several round trips, and a process that starts is busy. */
const REFUSAL_TIMEOUT_MS = 500;
const CLUSTER_DOWN: Failure = { reason: 'CLUSTERDOWN The cluster is down', serverCode: 'CLUSTERDOWN' };

export function inTime(answer: Promise<Failure | undefined>, timers: Timers): Promise<Failure | undefined> {
  // It only improves a message, so it must not delay the failure of a request in a busy process.
  return withTimeout(answer, DIAGNOSIS_TIMEOUT_MS, timers, { ignoredBlocks: 0 }).catch(() => undefined);
}

/** Like `withTimeout`, and calls `onTimeout` if the server has sent neither a reply nor an error. */
export async function awaitReply<T>(
  reply: Promise<T>,
  limitMs: number,
  timers: Timers,
  onTimeout?: () => void,
): Promise<T> {
  await withTimeout(Promise.allSettled([reply]), limitMs, timers, ONE_REQUEST).catch((error: unknown) => {
    onTimeout?.();
    throw error;
  });
  return reply;
}

/** Asks why a client does not get ready: it emits no error while a server loads its data, or a Cluster is down. */
export async function findStartupProblem(client: RedisClient): Promise<Failure | undefined> {
  try {
    if (!client.isCluster) {
      const info = String(await client.info?.('persistence'));
      return info.includes('loading:1') ? LOADING : undefined;
    }
    // Without a known server, the command would wait for one.
    if (!client.nodes?.('master').length) return undefined;
    const info = String(await client.cluster?.('INFO'));
    return info.includes('cluster_state:fail') ? CLUSTER_DOWN : undefined;
  } catch {
    return undefined; // the client emits this error, too
  }
}

/** Reads why a server closes new connections, such as for too many clients. The client may not receive this error. */
export function findRefusal(client: RedisClient, timers: Timers): Promise<Failure | undefined> {
  const { host = 'localhost', port = 6379 } = (client.options ?? {}) as { host?: string; port?: number };
  const { tls, path, sentinels } = (client.options ?? {}) as Record<string, unknown>;
  if (client.isCluster || tls || path || sentinels) return Promise.resolve(undefined);
  const socket = createConnection({ host, port });
  const refusal = new Promise<Failure | undefined>((resolve) => {
    socket.once('data', (bytes) => {
      const error = /^-(.*)/.exec(bytes.toString())?.[1];
      resolve(error === undefined ? undefined : classify(error));
    });
    socket.once('error', () => resolve(undefined)).once('close', () => resolve(undefined));
  });
  return withTimeout(refusal, REFUSAL_TIMEOUT_MS, timers)
    .catch(() => undefined)
    .finally(() => socket.destroy());
}

/** Reads why a Cluster can't be reached. Its client discards the errors of the connection that asks for the slots. */
export class ClusterProbe {
  #connection: RedisClient | undefined;

  constructor(
    private readonly client: RedisClient,
    private readonly onProblem: (failure: Failure) => void,
  ) {}

  /** Connects once to a server, with the options of the client. Has no effect while an earlier attempt is open. */
  start(): void {
    const [server] = (this.client.nodes?.('master') ?? []) as RedisClient[];
    if (this.#connection || !server?.duplicate) return;
    const { connectTimeout, disconnectTimeout } = DEFAULTS;
    const options = { lazyConnect: false, retryStrategy: null, connectTimeout, disconnectTimeout };
    const connection = (this.#connection = server.duplicate(options) as RedisClient);
    ignoreFurtherSocketErrors(connection);
    const end = (): void => {
      if (connection === this.#connection) this.stop();
    };
    connection.on('error', (error: unknown) => {
      if (connection === this.#connection) this.onProblem(withConnectionHint(classify(error), server.options));
      end();
    });
    connection.on('ready', end);
    connection.on('end', end);
  }

  stop(): void {
    // For a connection that has ended, `disconnect` would start a timer.
    if (this.#connection?.status !== 'end') this.#connection?.disconnect();
    this.#connection = undefined;
  }
}
