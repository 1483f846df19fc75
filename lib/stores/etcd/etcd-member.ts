import { FailureError, STORE_CLOSED, type Failure } from '../../common/failure.js';
import type { Runtime } from '../../common/runtime.js';
import { ServerTimeout, type ServerTimeoutOptions } from '../../common/server-timeout.js';
import { Reachability } from '../support/reachability.js';
import { ReconnectGate } from '../support/reconnect-gate.js';
import { requireLeader, type Grpc, type GrpcClient, type GrpcError, type Metadata } from './grpc.js';
import { Message, type Encoded } from './protobuf.js';

/** How often the store checks a server that has failed. */
const CHECK_INTERVAL_MS = 1000;
/** How often it opens another connection to a server that accepts connections, but does not answer. */
const RECONNECT_INTERVAL_MS = 30_000;
/** gRPC sends a request only in the next turn of the event loop, and reads its answer in the one after that. */
const ON_OPEN_CONNECTION: ServerTimeoutOptions = { ignoredBlocks: 2 };
const CANCELLED = 1;
/** CANCELLED, UNKNOWN, DEADLINE_EXCEEDED, INTERNAL and UNAVAILABLE. With other codes, the cluster refuses a request. */
const CONNECTION_CODES = [CANCELLED, 2, 4, 13, 14];
const NOT_SENT = 'No connection established';
const BROKEN = /Connection dropped|Call cancelled|RST_STREAM|ECONNRESET|EPIPE|Write error/;
/** A learner serves no clients. The code is UNAVAILABLE up to etcd 3.5, and FAILED_PRECONDITION from 3.6 on. */
const LEARNER = 'rpc not supported for learner';

const toBytes = (request: Encoded): Buffer => Buffer.from(request, 'latin1');

interface WatchReply {
  readonly wasCanceled: boolean;
  readonly hasEvents: boolean;
}

function toWatchReply(bytes: Buffer): WatchReply {
  const reply = new Message(bytes);
  return { wasCanceled: reply.number(4) === 1, hasEvents: reply.messages(11).length > 0 };
}

/** Why a request to one server failed. */
export class MemberError extends FailureError {
  /** Whether another server may answer, or the same one later. */
  readonly isTemporary: boolean;
  /** Whether the request may have been executed. */
  readonly mayHaveRun: boolean;
  /** Whether an open connection has broken. `@grpc/grpc-js` pauses only after those that it could not open. */
  readonly hasBrokenConnection: boolean;
  /** Whether the server has not answered in time. */
  readonly isTimeout: boolean;

  /** @param noAnswer the reason if the store has cancelled the request after its timeout */
  constructor({ code, details, message }: GrpcError, noAnswer?: Failure) {
    // `@grpc/grpc-js` adds the time and advice that does not help here.
    const cause = /Last error: (.*?)(?: \(\d{4}-[^)]*\))?(?:\. Resolution note|$)/s.exec(details)?.[1];
    super(noAnswer ?? { reason: cause ?? (details || message) });
    const isLearner = details.includes(LEARNER);
    this.isTemporary = isLearner || CONNECTION_CODES.includes(code);
    this.mayHaveRun = this.isTemporary && !isLearner && !details.startsWith(NOT_SENT);
    this.isTimeout = noAnswer !== undefined;
    this.hasBrokenConnection = this.mayHaveRun && !this.isTimeout && BROKEN.test(details);
  }
}

/** One server of the cluster. */
export class EtcdMember {
  readonly reachability: Reachability;
  readonly #gate: ReconnectGate;
  #client: GrpcClient;
  /** When a client that does not work may be replaced, on the monotonic clock. */
  #reconnectAt = 0;
  #cancelCheck: (() => void) | undefined;
  /** Each function ends a watch on the present client. */
  readonly #watches = new Set<() => void>();
  /** The client that has had an answer since its last failure. */
  #connectedClient: GrpcClient | undefined;
  #isClosed = false;

  constructor(
    private readonly grpc: Grpc,
    private readonly endpoint: URL,
    private readonly timeoutMs: number,
    private readonly runtime: Runtime,
    log?: (message: string) => void,
  ) {
    this.reachability = new Reachability(`etcd ${endpoint.host}`, log);
    this.#gate = new ReconnectGate(runtime, (error) => error instanceof MemberError && error.hasBrokenConnection);
    this.#client = grpc.connect(endpoint);
  }

  /** Sends a request. Rejects with a `MemberError`, also if `read` throws. */
  call<T = Message>(
    method: string,
    request: Encoded,
    metadata: Metadata,
    read = (reply: Message): T => reply as T,
  ): Promise<T> {
    return this.#gate.send(() => this.#call(method, request, metadata, read), this.timeoutMs);
  }

  #call<T>(method: string, request: Encoded, metadata: Metadata, read: (reply: Message) => T): Promise<T> {
    if (this.#isClosed) return Promise.reject(new FailureError(STORE_CLOSED));
    const decode = (bytes: Buffer): T => read(new Message(bytes));
    const client = this.#client;
    const path = `/etcdserverpb.${method}`;
    const onReply = this.reachability.requestSent();
    return new Promise((resolve, reject) => {
      let noAnswer: Failure | undefined;
      const call = client.makeUnaryRequest(path, toBytes, decode, request, metadata, (grpcError, reply) => {
        timeout.cancel();
        const error = grpcError && new MemberError(grpcError, grpcError.code === CANCELLED ? noAnswer : undefined);
        this.#connectedClient = error?.isTemporary ? undefined : client;
        if (error?.isTemporary) {
          // The connection may be broken without being closed.
          if (noAnswer !== undefined && client === this.#client) this.#reconnect();
          this.#onFailure(error.message);
        } else {
          onReply?.();
          this.reachability.up();
          this.#reconnectAt = 0;
        }
        if (error) reject(error);
        else resolve(reply!);
      });
      // A deadline of gRPC would count a blocked event loop against the server.
      const cancel = (): void => {
        noAnswer = timeout.explain('no answer in time');
        call.cancel();
      };
      const options = client === this.#connectedClient ? ON_OPEN_CONNECTION : {};
      const timeout = new ServerTimeout(this.runtime.timers, this.timeoutMs, cancel, options);
    });
  }

  /** Calls `onEvent` for each event, and `onEnd` if the server ends the watch. Returns the function that ends it. */
  watch(request: Encoded, metadata: Metadata, onEvent: () => void, onEnd: () => void): () => void {
    const stream = this.#client.makeBidiStreamRequest('/etcdserverpb.Watch/Watch', toBytes, toWatchReply, metadata);
    const end = (): void => {
      if (this.#watches.delete(end)) onEnd();
      stream.cancel();
    };
    this.#watches.add(end);
    stream.on('data', ({ wasCanceled, hasEvents }: WatchReply) => {
      if (wasCanceled) end();
      else if (this.#watches.has(end) && hasEvents) onEvent();
    });
    stream.on('error', end);
    stream.on('end', end);
    stream.write(request);
    return () => {
      this.#watches.delete(end);
      stream.cancel();
    };
  }

  close(): void {
    this.#isClosed = true;
    this.#cancelCheck?.();
    this.#client.close();
  }

  /** At once if the server has answered before, and then rarely: a closed socket exists until the server closes it too. */
  #reconnect(): void {
    const now = this.runtime.clock.monotonic();
    if (this.#isClosed || now < this.#reconnectAt) return;
    this.#reconnectAt = now + RECONNECT_INTERVAL_MS;
    this.#client.close();
    this.#client = this.grpc.connect(this.endpoint);
    // A watch has no timeout of its own.
    for (const end of [...this.#watches]) end();
  }

  #onFailure(reason: string): void {
    if (this.#isClosed) return;
    this.reachability.down(reason);
    this.#cancelCheck?.();
    this.#cancelCheck = this.runtime.timers.start(() => {
      // The empty transaction needs no login, because a refusal also shows that the server is back.
      this.call('KV/Txn', '', requireLeader(this.grpc.newMetadata())).catch(() => undefined);
    }, CHECK_INTERVAL_MS);
  }
}
