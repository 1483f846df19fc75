import type { HttpAdapterHost } from '@nestjs/core';
import type { Server, ServerResponse } from 'node:http';
import { pause } from '../../common/promises.js';
import { systemRuntime } from '../../common/runtime.js';
import type { Shutdown } from '../../locks/shutdown/shutdown.js';
import type { LockManager } from '../../manager/lock-manager.js';
import { endLockedWaitsForReplies } from './awaited-replies.js';
import { onFirstExpressRequest } from './internals/express-requests.js';
import { watchRequests } from './request-unit.js';

const CONNECTION_POLL_MS = 10;

/** The HTTP server of an application, if it has one. A test can replace the adapter, and a serverless one has no such server. */
export class HttpServer {
  constructor(private readonly http: HttpAdapterHost) {}

  /** Call this when the server exists, before it listens. */
  watchRequests(shutdowns: Iterable<Shutdown>): void {
    const server = this.#server;
    if (typeof server?.prependListener === 'function') watchRequests(server);
    for (const shutdown of shutdowns) shutdown.onNextCall(() => endLockedWaitsForReplies(this.http));
  }

  /** Calls `listener` when the application begins to serve requests. */
  onListening(listener: () => void): void {
    this.#server?.once?.('listening', listener);
    // The application can call only `init()`, and pass Express to servers of its own.
    onFirstExpressRequest(this.http.httpAdapter, listener);
  }

  freePort(): void {
    this.#server?.close();
  }

  /**
   * Answers each further request with 503.
   * @returns with `waitsForOpenOnes`, a promise that resolves when the open requests have their answers
   */
  refuseRequests(waitsForOpenOnes: boolean): Promise<void> | undefined {
    const server = this.#server;
    if (!server?.listening) return undefined;
    refuseRequests(server);
    return waitsForOpenOnes ? waitForConnections(server) : undefined;
  }

  get #server(): Server | undefined {
    return this.http.httpAdapter?.getHttpServer() as Server | undefined;
  }
}

function refuseRequests(server: Server): void {
  server.close();
  // A connection that is busy stays open, and its client can send further requests.
  server.removeAllListeners('request').on('request', (_request, response: ServerResponse) => {
    response.shouldKeepAlive = false;
    response.writeHead(503).end();
  });
}

/** Resolves when a server that is closing has no connections. Keep-alive would hold one open after its last answer. */
async function waitForConnections(server: Server): Promise<void> {
  const state = { isClosed: false };
  server.once('close', () => (state.isClosed = true));
  while (!state.isClosed) {
    (server as Partial<Server>).closeIdleConnections?.();
    await pause(systemRuntime, CONNECTION_POLL_MS);
  }
}

const adapterHosts = new WeakMap<LockManager, HttpAdapterHost>();

export function setHttpAdapterHost(manager: LockManager, host: HttpAdapterHost): void {
  adapterHosts.set(manager, host);
}

/** Whether the application of this manager accepts HTTP requests. */
export function hasHttpServer(manager: LockManager): boolean {
  const server = adapterHosts.get(manager)?.httpAdapter?.getHttpServer() as Server | undefined;
  return server?.listening ?? false;
}
