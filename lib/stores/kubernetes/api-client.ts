import { readFileSync } from 'node:fs';
import type { IncomingMessage } from 'node:http';
import { Agent, request } from 'node:https';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { Backoff, RECONNECT_BACKOFF } from '../../common/backoff.js';
import { LockOptionsError, type NodeFailure } from '../../common/errors.js';
import { FailureError, failureOf, STORE_CLOSED } from '../../common/failure.js';
import { toNodeFailure } from '../../common/node-failure.js';
import { pause } from '../../common/promises.js';
import { messageOf } from '../../common/redact.js';
import { realTime, type Runtime } from '../../common/runtime.js';
import { ServerTimeout } from '../../common/server-timeout.js';
import { Reachability } from '../support/reachability.js';
import { ServerClock } from '../support/server-clock.js';
import { ReconnectGate } from '../support/reconnect-gate.js';
import {
  ApiError,
  CONFLICT,
  INTERNAL_ERROR,
  isUndecided,
  NOT_FOUND,
  toApiError,
  toCertificateError,
  UNAUTHORIZED,
} from './api-error.js';
import { serverOfPod, type KubernetesSettings } from './kubernetes.options.js';
import type { LeaseObject } from './lease-object.js';

export interface ApiRequest {
  readonly method?: 'GET' | 'POST' | 'PUT' | 'DELETE';
  readonly path: string;
  readonly body?: object;
}

export interface ApiResponse {
  readonly status: number;
  /** The object, or the reason why the server has refused the request. */
  readonly body: any;
  /** The time of the server, rounded down. */
  readonly serverMs: number;
  /** False if a proxy has removed that time. Then `serverMs` is from the clock of this process. */
  readonly hasServerTime: boolean;
}

interface WriteOptions {
  readonly limitMs?: number | undefined;
  /** The server checks the request, but stores nothing. */
  readonly isDryRun?: boolean;
}

const OK = 200;
const CREATED = 201;
/** The kubelet replaces the token long before it expires. */
const READ_FILES_EVERY_MS = 60_000;
/** More requests wait in this process, so that it can't overload the API server. */
const MAX_CONNECTIONS = 10;
/** The server rounds its time down to a second. */
export const ROUNDING_MS = 1000;
/** The server reads accounts and roles from caches, which lag behind. */
const CONFIRM_REFUSAL_AFTER_MS = 500;
const CONFLICT_BACKOFF = new Backoff(10, 500);
const MAX_CONFLICTS = 12;

/** Sends requests to the API server, with the token of the service account. */
export class ApiClient {
  readonly reachability: Reachability;
  readonly clock: ServerClock;
  /** The path of all `Lease` objects in the Kubernetes namespace. */
  readonly path: string;
  readonly description: string;
  isClosed = false;
  /** Whether the server has failed to store the last object. */
  hasFailedWrite = false;
  readonly #server: URL;
  readonly #runtime: Runtime;
  readonly #gate: ReconnectGate;
  readonly #agent = new Agent({ keepAlive: true, maxSockets: MAX_CONNECTIONS });
  #files: { readonly token: string; readonly ca: string } | undefined;
  #filesReadAt = 0;
  /** Whether a response has left its connection open. Some proxies close each one, which then says nothing. */
  #hasKeptConnection = false;

  /** @throws LockOptionsError outside of a pod, unless `settings` name a server. */
  constructor(
    private readonly settings: KubernetesSettings,
    runtime: Runtime,
    log: (message: string) => void,
  ) {
    this.#runtime = realTime(runtime);
    // Each response resolves, whatever its status. An abort concerns only its own request.
    this.#gate = new ReconnectGate(this.#runtime, (error) => (error as Error).name !== 'AbortError');
    this.#server = settings.server ?? serverOfPod(process.env);
    const leaseNamespace = settings.leaseNamespace ?? this.readFile('namespace');
    this.path = `/apis/coordination.k8s.io/v1/namespaces/${leaseNamespace}/leases`;
    this.description = `Kubernetes ${this.#server.host} (leaseNamespace ${leaseNamespace})`;
    const node = `kubernetes ${this.#server.host}`;
    this.reachability = new Reachability(node, log);
    this.clock = new ServerClock(node, runtime, log);
  }

  /** Reads a file of the service account. @throws LockOptionsError if it is missing. */
  readFile(name: string): string {
    const { serviceAccount } = this.settings;
    try {
      return readFileSync(join(serviceAccount, name), 'utf8').trim();
    } catch (error) {
      const remedy =
        `its file \`${name}\` can't be read (${(error as NodeJS.ErrnoException).code}). In a pod, check that ` +
        `\`automountServiceAccountToken\` is not false.${name === 'namespace' ? ' Elsewhere, set `leaseNamespace`.' : ''}`;
      throw new LockOptionsError('serviceAccount', serviceAccount, remedy);
    }
  }

  /**
   * Resolves with the answer of the server, also with `NOT_FOUND` and `CONFLICT`. If the server is overloaded, waits for
   * as long as it asks for, and tries again.
   * @param mostMs how long to wait for the answer, if that is less than the option `timeout`
   * @throws ApiError for all other refusals; Error if there is no answer in time
   */
  async request(apiRequest: ApiRequest, mostMs = Number.POSITIVE_INFINITY): Promise<ApiResponse> {
    const limitMs = Math.min(this.settings.timeoutMs, mostMs);
    const abort = new AbortController();
    const stopTimer = this.startTimeout(abort, limitMs);
    try {
      const response = await this.open(apiRequest, abort.signal, limitMs);
      const [status, body] = [response.statusCode!, parse(await text(response))];
      // The 404 of a proxy must not count as a missing lock or mark.
      if (!body.metadata) throw new Error(`the response with status ${status} is not from a Kubernetes API server`);
      const time = timeOf(response);
      return { status, body, serverMs: time ?? this.#runtime.clock.wall(), hasServerTime: time !== undefined };
    } catch (error) {
      throw abort.signal.aborted ? abort.signal.reason : error;
    } finally {
      stopTimer();
    }
  }

  /** Creates the object, or replaces this version of it. Returns undefined if there is another version by now. */
  async write(object: LeaseObject, { limitMs, isDryRun }: WriteOptions = {}): Promise<LeaseObject | undefined> {
    const { name, uid } = object.metadata;
    const path = `${this.path}${uid ? `/${name}` : ''}${isDryRun ? '?dryRun=All' : ''}`;
    try {
      const { status, body } = await this.request(
        {
          method: uid ? 'PUT' : 'POST',
          path,
          body: { apiVersion: 'coordination.k8s.io/v1', kind: 'Lease', ...object },
        },
        limitMs,
      );
      if (status === CONFLICT) return undefined;
      if (status === NOT_FOUND)
        throw new ApiError(status, body, body.details?.kind === 'namespaces' ? 'permanent' : 'temporary');
      if (body.metadata.name !== name) throw new Error('the response does not contain the Lease');
      if (!isDryRun) this.hasFailedWrite = false;
      return body as LeaseObject;
    } catch (error) {
      if (!isDryRun && isUndecided(error)) this.hasFailedWrite = true;
      throw error;
    }
  }

  /** Deletes this version of an object. Returns false if there is another version by now. */
  async delete({ name, uid, resourceVersion }: LeaseObject['metadata']): Promise<boolean> {
    const body = { kind: 'DeleteOptions', apiVersion: 'v1', preconditions: { uid, resourceVersion } };
    return (await this.request({ method: 'DELETE', path: `${this.path}/${name}`, body })).status !== CONFLICT;
  }

  /** Repeats `write` while it returns undefined for a conflict. */
  async retryConflicts<T>(write: () => Promise<T | undefined>): Promise<T> {
    for (let conflicts = 0; conflicts < MAX_CONFLICTS; conflicts++) {
      const result = await write();
      if (result !== undefined) return result;
      if (conflicts > 0) await pause(this.#runtime, CONFLICT_BACKOFF.pauseMs(conflicts, this.#runtime.random));
    }
    throw new ApiError(CONFLICT, { message: 'other clients keep changing the Lease' });
  }

  /** Like `request`, but resolves with the head of the response. The caller aborts it after `limitMs`. */
  async open(apiRequest: ApiRequest, signal: AbortSignal, limitMs = this.settings.timeoutMs): Promise<IncomingMessage> {
    const { clock, random } = this.#runtime;
    const endsAt = clock.monotonic() + limitMs;
    for (let failures = 0, wasRefused = false; ; failures++) {
      const response = await this.#gate.send(() => this.#exchange(apiRequest, signal), limitMs);
      const status = response.statusCode!;
      if ([OK, CREATED, NOT_FOUND, CONFLICT].includes(status)) return response;
      const body = parse(await text(response));
      const error = toApiError(status, body);
      const isShuttingDown = this.#isShuttingDown(response);
      if (isShuttingDown || status >= INTERNAL_ERROR) this.#closeIdleConnections();
      if (error.isPermanent && !(await this.#isReady(signal))) {
        this.#closeIdleConnections();
        throw new ApiError(status, { message: `the API server is not ready: ${new ApiError(status, body).message}` });
      }
      const leftMs = endsAt - clock.monotonic();
      const askedMs = Number(response.headers['retry-after'] ?? Number.NaN) * 1000 * (1 + random.fraction() / 4);
      // The pause that a server asks for in its shutdown doesn't concern the one that a new connection reaches.
      let pauseMs = Math.max(isShuttingDown ? 0 : askedMs, RECONNECT_BACKOFF.pauseMs(failures, random));
      if ((error.isPermanent || status === UNAUTHORIZED) && !wasRefused) {
        wasRefused = true;
        pauseMs = Math.min(CONFIRM_REFUSAL_AFTER_MS, leftMs / 2);
      }
      if (!(pauseMs < leftMs)) throw error;
      await pause(this.#runtime, pauseMs, signal);
    }
  }

  /** Aborts a request after `limitMs`, unless the returned function is called before. */
  startTimeout(abort: AbortController, limitMs = this.settings.timeoutMs): () => void {
    const timeout = new ServerTimeout(this.#runtime.timers, limitMs, () => {
      const reason = new FailureError(timeout.explain('no answer in time'));
      this.#closeIdleConnections();
      this.reachability.down(reason.message);
      abort.abort(reason);
    });
    return () => timeout.cancel();
  }

  toFailure(error: unknown): NodeFailure {
    return toNodeFailure(this.reachability.node, failureOf(error));
  }

  /** Ends all requests. Further ones fail. */
  close(): void {
    this.isClosed = true;
    this.#agent.destroy();
  }

  /**
   * Call this when a server has failed. A load balancer leads only new connections to another one, so each idle
   * connection would fail a further request.
   */
  #closeIdleConnections(): void {
    for (const socket of Object.values(this.#agent.freeSockets).flat()) socket?.destroy();
  }

  /** An overloaded server also asks for a pause, but keeps the connection. */
  #isShuttingDown({ headers }: IncomingMessage): boolean {
    return this.#hasKeptConnection && headers.connection === 'close' && headers['retry-after'] !== undefined;
  }

  /** A server that is starting refuses everything until it has loaded the roles. Then every account may ask this. */
  async #isReady(signal: AbortSignal): Promise<boolean> {
    const response = await this.#send({ path: '/readyz' }, signal);
    // The connection is idle only when the body has been read.
    await text(response);
    // A proxy may not know this path.
    return response.statusCode === OK || response.statusCode === NOT_FOUND;
  }

  async #exchange(apiRequest: ApiRequest, signal: AbortSignal): Promise<IncomingMessage> {
    const onResponse = this.reachability.requestSent();
    const compareClock = this.clock.requestSent();
    const response = await this.#send(apiRequest, signal);
    // The token has expired, and there may be a new one.
    if (response.statusCode === UNAUTHORIZED) this.#files = undefined;
    if (response.headers.connection !== 'close') this.#hasKeptConnection = true;
    onResponse?.();
    this.reachability.up();
    const time = timeOf(response);
    if (time !== undefined) compareClock(time + ROUNDING_MS / 2);
    return response;
  }

  async #send(apiRequest: ApiRequest, signal: AbortSignal): Promise<IncomingMessage> {
    if (this.isClosed) throw new FailureError(STORE_CLOSED);
    const { method = 'GET', path, body } = apiRequest;
    const { token, ca } = this.#readFiles();
    const content = body && JSON.stringify(body);
    const headers = {
      authorization: `Bearer ${token}`,
      accept: 'application/json',
      ...(content === undefined
        ? {}
        : { 'content-type': 'application/json', 'content-length': Buffer.byteLength(content) }),
    };
    return new Promise((resolve, reject) => {
      const url = `${this.#server.href.replace(/\/$/, '')}${path}`;
      // As in client-go, the authority of the cluster need not be a root.
      const sent = request(url, { method, headers, ca, allowPartialTrustChain: true, signal, agent: this.#agent });
      let hasResponse = false;
      sent.on('response', (response) => {
        hasResponse = true;
        resolve(response);
      });
      sent.on('error', (error: NodeJS.ErrnoException) => {
        // The reader of the response gets this error too.
        if (hasResponse) return;
        const untrusted = toCertificateError(error, this.#server);
        if (untrusted) {
          this.#files = undefined;
          return reject(untrusted);
        }
        // The server has closed an idle connection in this moment. Each write has a condition, so it can be repeated.
        const canRepeat = sent.reusedSocket && error.code === 'ECONNRESET' && !signal.aborted;
        if (canRepeat) return resolve(this.#send(apiRequest, signal));
        if (!signal.aborted && !this.isClosed) this.reachability.down(messageOf(error));
        reject(error);
      });
      sent.end(content);
    });
  }

  #readFiles(): { readonly token: string; readonly ca: string } {
    const now = this.#runtime.clock.monotonic();
    if (!this.#files || now - this.#filesReadAt >= READ_FILES_EVERY_MS) {
      this.#files = { token: this.readFile('token'), ca: this.readFile('ca.crt') };
      this.#filesReadAt = now;
    }
    return this.#files;
  }
}

/** A proxy in front of the server can answer with HTML. */
function parse(content: string): any {
  try {
    return JSON.parse(content) ?? {};
  } catch {
    return {};
  }
}

function timeOf({ headers }: IncomingMessage): number | undefined {
  return Date.parse(headers.date ?? '') || undefined;
}
