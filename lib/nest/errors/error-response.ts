import { HttpException } from '@nestjs/common';
import {
  LockBusyError,
  LockDoneError,
  LockFieldError,
  LockTicketError,
  LockUnavailableError,
  ORIGINAL_ERROR,
  originalOf,
  StaleTokenError,
  type LockError,
} from '../../common/errors.js';

/** The response to a client. It never contains keys, holders, tokens or nodes. */
export interface ErrorResponse {
  readonly status: number;
  readonly error: string;
  readonly message: string;
  readonly canRetry?: true;
  readonly grpcStatus: number;
  /** For errors whose status Apollo would report as an internal error. */
  readonly graphqlCode?: string;
}

const GrpcStatus = {
  INVALID_ARGUMENT: 3,
  ALREADY_EXISTS: 6,
  FAILED_PRECONDITION: 9,
  ABORTED: 10,
  INTERNAL: 13,
  UNAVAILABLE: 14,
} as const;

const BUSY = 'This is in use by another request. Try again later.';
const DONE = 'This has already been done.';
const OUTDATED = 'A later request has replaced this one. Reload the data before you try again.';
const RESUMED = 'This operation was already resumed, or it has expired.';
const UNAVAILABLE = 'The service cannot do this at the moment. Try again later.';

export function toResponse(exception: LockError): ErrorResponse {
  const conflict = (message: string, grpcStatus: number): ErrorResponse => {
    return { status: 409, error: 'Conflict', message, grpcStatus, graphqlCode: exception.code };
  };
  if (exception instanceof LockBusyError) return { ...conflict(BUSY, GrpcStatus.ABORTED), canRetry: true };
  if (exception instanceof LockDoneError) return conflict(DONE, GrpcStatus.ALREADY_EXISTS);
  if (exception instanceof StaleTokenError) return conflict(OUTDATED, GrpcStatus.ABORTED);
  if (exception instanceof LockTicketError) return conflict(RESUMED, GrpcStatus.FAILED_PRECONDITION);
  if (exception instanceof LockUnavailableError) {
    const codes = { grpcStatus: GrpcStatus.UNAVAILABLE, graphqlCode: 'LOCK_UNAVAILABLE' };
    return { status: 503, error: 'Service Unavailable', message: UNAVAILABLE, canRetry: true, ...codes };
  }
  if (exception instanceof LockFieldError) {
    const message = `${exception.field} ${exception.problem}.`;
    return { status: 400, error: 'Bad Request', message, grpcStatus: GrpcStatus.INVALID_ARGUMENT };
  }
  return {
    status: 500,
    error: 'Internal Server Error',
    message: 'Internal server error',
    grpcStatus: GrpcStatus.INTERNAL,
  };
}

/** Returns the error for a GraphQL client. One with a code also has the extensions that Nest's Apollo driver would add. */
export function toGraphQLResponse(error: LockError): HttpException {
  const response = toResponse(error);
  const exception = toHttpException(response);
  const { status, graphqlCode: code } = response;
  if (code === undefined) return exception;
  const extensions = { code, status, originalError: exception.getResponse() };
  return Object.defineProperty(Object.assign(exception, { extensions }), ORIGINAL_ERROR, { value: error });
}

export function toHttpException({ status, error, message }: ErrorResponse): HttpException {
  return new HttpException({ statusCode: status, message, error }, status);
}

/**
 * Returns a stand-in for a lock error, for filters that may send its message, its stack or its JSON to a client. It
 * passes the same `instanceof` checks and has the same fields. Its `cause` is the original.
 */
export function toSafeError(exception: LockError): Error {
  const error = originalOf(exception);
  const response = toResponse(error);
  // Error monitoring ignores an HttpException, but must report a lost lock.
  const safe = response.status === 500 ? new Error(response.message) : toHttpException(response);
  const hide = (name: PropertyKey, value: unknown): Error =>
    Object.defineProperty(safe, name, { value, enumerable: false, configurable: true, writable: true });
  for (let owner: object = error; owner !== Error.prototype; owner = Object.getPrototypeOf(owner)) {
    for (const name of Object.getOwnPropertyNames(owner)) if (!(name in safe)) hide(name, Reflect.get(error, name));
  }
  hide('name', error.name);
  hide('stack', `${error.name}: ${safe.message}${framesOf(error)}`);
  hide('cause', error);
  return hide(ORIGINAL_ERROR, error);
}

/** Returns the stack without the message, which contains the key. */
function framesOf({ stack = '', message }: Error): string {
  const start = stack.indexOf(`${message}\n    at `);
  return start < 0 ? '' : stack.slice(start + message.length);
}
