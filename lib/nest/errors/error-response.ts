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

export const FIRST_ERROR_STATUS = 400;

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

export function toResponse(exception: LockError): ErrorResponse {
  const message = exception.clientMessage!;
  const conflict = (grpcStatus: number): ErrorResponse => {
    return { status: 409, error: 'Conflict', message, grpcStatus, graphqlCode: exception.code };
  };
  if (exception instanceof LockBusyError) return { ...conflict(GrpcStatus.ABORTED), canRetry: true };
  if (exception instanceof LockDoneError) return conflict(GrpcStatus.ALREADY_EXISTS);
  if (exception instanceof StaleTokenError) return conflict(GrpcStatus.ABORTED);
  if (exception instanceof LockTicketError) return conflict(GrpcStatus.FAILED_PRECONDITION);
  if (exception instanceof LockUnavailableError) {
    const codes = { grpcStatus: GrpcStatus.UNAVAILABLE, graphqlCode: 'LOCK_UNAVAILABLE' };
    return { status: 503, error: 'Service Unavailable', message, canRetry: true, ...codes };
  }
  if (exception instanceof LockFieldError) {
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
 * Returns a stand-in for a lock error, for filters that expect an HttpException, or send the stack or the JSON of an error to a client. It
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

/** Returns the stack without its first line, which contains the key. */
function framesOf({ stack = '', fullMessage }: LockError): string {
  const start = stack.indexOf(`${fullMessage}\n    at `);
  return start < 0 ? '' : stack.slice(start + fullMessage.length);
}
