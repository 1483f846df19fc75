/** A call of `@grpc/grpc-js`. It has `pause` and `resume` if its client sends a stream. */
interface GrpcCall {
  getPeer(): string;
  emit(event: 'error', error: object): unknown;
  pause(): void;
  resume(): void;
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

function isGrpcCall(value: unknown): value is GrpcCall {
  return typeof (value as Partial<GrpcCall> | undefined)?.getPeer === 'function';
}
