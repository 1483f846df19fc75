import { HttpException, type ArgumentsHost } from '@nestjs/common';
import type { ServerResponse } from 'node:http';
import type { LockError } from '../../common/errors.js';
import { systemRuntime } from '../../common/runtime.js';
import { logger } from '../call-logger.js';
import { FIRST_ERROR_STATUS } from './error-response.js';
import { destroyResponse, onResponseEnd } from '../internals/response-events.js';
import { sentStatusOf } from '../internals/sent-status.js';

/*
 * A lock error can come after the response has started. Most filters of applications would answer again, which throws
 * outside of Nest's error handling, and ends the process.
 */

/** Ends the wait of a request that other code has answered. No filter of the application gets it. */
export class AnsweredException extends HttpException {}

/** Nest gives a middleware the same time to complete an answer after any other error. */
const HELD_BACK_MS = 5000;

/** The responses whose handler was refused, and whether that handler would have sent them itself. */
const refusedRoutes = new WeakMap<ServerResponse, { readonly isSentByHandler: boolean }>();

export function routeWasRefused(response: ServerResponse, isSentByHandler: boolean): void {
  refusedRoutes.set(response, { isSentByHandler });
}

/** Only the log can tell of a refusal of a service after a success. A locked route reports its own. */
export function logLateRefusal(error: LockError, host: ArgumentsHost): void {
  const response = responseOf(host)!;
  const status = sentStatusOf(response);
  if (refusedRoutes.has(response) || status >= FIRST_ERROR_STATUS) return;
  logger.error(`A locked call was refused after its request had been answered with ${status}. ${error.fullMessage}`);
}

/**
 * - `none`: no response has started, or this is no HTTP request.
 * - `given`: the answer is complete, or the code that has begun it will complete it.
 * - `perhaps given`: a middleware such as `compression` has replaced `end`, and can hold back a complete answer.
 * - `broken off`: a part of the answer is sent, and the handler would have sent the rest.
 */
export function answerOf(host: ArgumentsHost): 'none' | 'given' | 'perhaps given' | 'broken off' {
  const response = responseOf(host);
  if (!response?.headersSent) return 'none';
  if (response.writableEnded || refusedRoutes.get(response)?.isSentByHandler === false) return 'given';
  return Object.hasOwn(response, 'end') ? 'perhaps given' : 'broken off';
}

/** Calls a filter, which may fail because the response has started. */
export function catchSecondAnswer(host: ArgumentsHost, callFilter: () => unknown): unknown {
  const onFailure = (failure: unknown): void => {
    if (!/^ERR_HTTP2?_HEADERS_SENT$/.test(Object(failure).code)) throw failure;
    closeIfUnfinished(host);
  };
  try {
    return Promise.resolve(callFilter()).catch(onFailure);
  } catch (failure) {
    return onFailure(failure);
  }
}

/** Closes the connection if nobody completes the answer, so that the client sees that it is incomplete. */
export function closeIfUnfinished(host: ArgumentsHost): void {
  const [answer, response] = [answerOf(host), responseOf(host)!];
  if (answer === 'broken off') destroyResponse(response);
  if (answer !== 'perhaps given') return;
  const close = (): void => void (response.writableEnded || destroyResponse(response));
  onResponseEnd(response, systemRuntime.timers.start(close, HELD_BACK_MS));
}

function responseOf(host: ArgumentsHost): ServerResponse | undefined {
  const response = host.getType() === 'http' ? host.getArgByIndex(1) : undefined;
  // Fastify's response has the response of Node.js in `raw`.
  return (response?.raw ?? response) as ServerResponse | undefined;
}
