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
} from '../common/errors.js';

/** The response to a client. It never contains keys, holders, tokens or nodes. */
export interface ErrorResponse {
  readonly status: number;
  readonly error: string;
  readonly message: string;
  readonly canRetry?: true;
}

const BUSY = 'This is in use by another request. Try again later.';
const DONE = 'This has already been done.';
const OUTDATED = 'A later request has replaced this one. Reload the data before you try again.';
const RESUMED = 'This was already continued elsewhere, or too much time has passed.';
const UNAVAILABLE = 'The service cannot do this at the moment. Try again later.';

export function toResponse(exception: LockError): ErrorResponse {
  if (exception instanceof LockBusyError) return { status: 409, error: 'Conflict', message: BUSY, canRetry: true };
  if (exception instanceof LockUnavailableError) {
    return { status: 503, error: 'Service Unavailable', message: UNAVAILABLE, canRetry: true };
  }
  if (exception instanceof LockDoneError) return { status: 409, error: 'Conflict', message: DONE };
  if (exception instanceof StaleTokenError) return { status: 409, error: 'Conflict', message: OUTDATED };
  if (exception instanceof LockTicketError) return { status: 409, error: 'Conflict', message: RESUMED };
  if (exception instanceof LockFieldError) {
    return { status: 400, error: 'Bad Request', message: `${exception.field} ${exception.problem}.` };
  }
  return { status: 500, error: 'Internal Server Error', message: 'Internal server error' };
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
