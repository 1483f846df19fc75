import type { Transport } from './transport.js';

/** A call of `@grpc/grpc-js`. It has `pause` and `resume` if its client sends a stream. */
interface GrpcCall {
  getPeer(): string;
  emit(event: 'error', error: object): unknown;
  pause(): void;
  resume(): void;
}

interface GrpcServer {
  /** The server of `@grpc/grpc-js`, while it listens. */
  readonly grpcClient?: { tryShutdown: (callback: (error?: Error) => void) => void } | null;
}

export function isGrpcServer(server: object): server is GrpcServer {
  return 'createUnaryServiceMethod' in server;
}

/** By default, Nest closes a gRPC server by force, which cancels each call whose answer is not written yet. */
export function grpcTransport(server: GrpcServer): Transport {
  const shutdowns = new WeakMap<object, Promise<Error | undefined>>();
  const shutDown = (): Promise<unknown> | undefined => {
    const grpc = server.grpcClient;
    if (!grpc) return undefined;
    const closed = shutdowns.getOrInsertComputed(grpc, () => new Promise((resolve) => grpc.tryShutdown(resolve)));
    // With `gracefulShutdown`, Nest calls it again, and would never get its callback.
    grpc.tryShutdown = (callback) => void closed.then(callback);
    return closed;
  };
  return {
    // The server tells its clients at once to go elsewhere. It has closed when their calls have ended.
    leaveToOthers: async () => void shutDown(),
    flush: async () => shutDown(),
  };
}

/** @param args the arguments with which a server calls a handler */
export function grpcCallOf(args: readonly unknown[]): GrpcCall | undefined {
  return [args[2], args[0]].find(isGrpcCall);
}

/**
 * Sends an error to the client of a `@GrpcStreamCall` method, which gets the call itself. Before version 12, Nest turns
 * the error of such a method into an unhandled rejection.
 * @returns false for other methods
 */
export function failStreamCall([call, callback]: readonly unknown[], error: object): boolean {
  if (!isGrpcCall(call)) return false;
  if (typeof callback === 'function') callback(error);
  else call.emit('error', error);
  return true;
}

/** Makes the argument of a `@GrpcStreamMethod` emit the messages that have arrived before the method was called. */
export function startRequestStream(messages: object): void {
  (messages as { drainBuffer?(): void }).drainBuffer?.();
}

function isGrpcCall(value: unknown): value is GrpcCall {
  return typeof (value as Partial<GrpcCall> | undefined)?.getPeer === 'function';
}
