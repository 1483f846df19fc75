import type { Transport } from './transport.js';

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

/** Makes the argument of a `@GrpcStreamMethod` emit the messages that have arrived before the method was called. */
export function startRequestStream(messages: object): void {
  (messages as { drainBuffer?(): void }).drainBuffer?.();
}
