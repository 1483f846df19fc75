import { logOnce } from '../../common/log-once.js';
import { summaryOf } from '../../common/redact.js';
import { routeWasRefused } from '../errors/started-responses.js';
import { isServerSentEvents } from '../internals/handler-metadata.js';
import type { LockedMethod } from '../locked-method.js';
import type { HttpResponse } from './http-response.js';
import { logger } from '../call-logger.js';

/*
 * A middleware or an interceptor can answer a request before its handler has the lock. If that answer reports no error,
 * the client may expect the work to be done, and only the log can say that it wasn't.
 */

interface RouteCall {
  readonly method: LockedMethod;
  readonly handler: object;
  readonly instanceName: string;
}

const warnOnce = logOnce(logger.warn);

/** For a call that didn't get its lock, although its caller still waited for it. */
export function reportDroppedCall(call: RouteCall, response: HttpResponse, error: unknown): void {
  routeWasRefused(response.raw, response.isSentByHandler);
  const state = response.clientState;
  if (state === 'accepting' || state === 'accepted') {
    logger.error(
      `A call of ${call.instanceName} did not run, although its request was answered with ${response.sentStatus}. ${summaryOf(error)}`,
    );
  } else if (response.hasStarted) {
    // A middleware such as `compression` ends the answer a moment later.
    response.onEnd(() => warnIfAnswered(call, response, 'answer with 202 and set `wait`'));
  }
}

/** For an Observable whose caller has unsubscribed before it got its lock. That caller answers a moment later. */
export function reportCancelledCall(call: RouteCall, response: HttpResponse): void {
  response.onEnd(() => {
    const status = response.clientState === 'accepted' ? '' : ', answer with 202';
    warnIfAnswered(call, response, `make it async${status} and set \`wait\``);
  });
}

function warnIfAnswered(call: RouteCall, response: HttpResponse, advice: string): void {
  const { clientState, sentStatus: status } = response;
  if (clientState !== 'accepted' && clientState !== 'dismissed') return;
  // An open event stream gets the refusal as an event.
  if (isServerSentEvents(call.handler)) return;
  // An interceptor with `retry` calls the handler again.
  if (response.hasHandlerRun) return;
  warnOnce(
    `${call.instanceName} did not run, because its request was answered with the status ${status} before it got its lock. ` +
      `If it must still run, ${advice}. Or put @WithLock with \`wait\` on an async method of a service, and call that from the route. ` +
      "If it need not run, set `onBusy: 'skip'` and `wait: 0`.",
    call.method,
  );
}
