import { toMs } from '../../common/duration.js';
import type { Lock } from '../../locks/lock.js';
import type { CallArguments, Caller, LockHooks, LockRequest, MethodCall } from '../calls/method-call.js';
import { isUnread } from '../calls/streams.js';
import { reportCancelledCall, reportDroppedCall } from './early-answers.js';
import { callAsObservableForRequest, callForRequest } from './http-call.js';
import type { HttpResponse } from './http-response.js';
import { hasHttpServer } from './http-server.js';
import { InterceptedCall } from './intercepted-call.js';
import { InterceptorChain } from './interceptor-chain.js';
import { refuseReturnedHandler } from './returned-handlers.js';

/**
 * The router, for one request. The client gets a refusal, and ends a wait by leaving. A call ends when its response has
 * been sent, and its interceptors have ended.
 */
export class RouteCaller implements Caller {
  readonly arguments: CallArguments;

  constructor(
    private readonly response: HttpResponse,
    ownArguments: CallArguments,
  ) {
    this.arguments = ownArguments;
  }

  holdLock(call: MethodCall, onSuccess?: (lock: Lock) => void): unknown {
    if (call.method.returnsObservable) return callAsObservableForRequest(call, this.response, onSuccess);
    return callForRequest(call, this.response);
  }

  hooksFor(): LockHooks {
    return new RouteHooks(this.response);
  }
}

class RouteHooks implements LockHooks {
  /** Aborts when the subscriber of an Observable leaves. */
  #cancellation: AbortSignal | undefined;
  #stopWatch: (() => void) | undefined;

  constructor(private readonly response: HttpResponse) {}

  adjust(call: MethodCall, request: LockRequest): LockRequest {
    this.#cancellation = request.controller?.signal;
    return this.#withInterceptors(call, this.#withClient(call, request));
  }

  onGranted(): void {
    this.#stopWatch?.();
    this.response.handlerRuns();
  }

  beforeRefusal(call: MethodCall, error: unknown): unknown {
    if (this.#cancellation?.aborted) reportCancelledCall(call, this.response);
    else reportDroppedCall(call, this.response, error);
    return error;
  }

  onEnded(): void {
    this.#stopWatch?.();
  }

  /** Lets the call wait only for as long as its client does. */
  #withClient({ manager, method }: MethodCall, request: LockRequest): LockRequest {
    const { options } = request;
    // A request that can't wait, because it has its answer, still gets a free key.
    if (this.response.clientState === 'dismissed') return { ...request, options: { ...options, wait: 0 } };
    const wait = options.wait ?? manager.defaults?.wait;
    const waits = wait === undefined ? method.reuse !== undefined : toMs('wait', wait) > 0;
    if (!waits) return request;
    const controller = request.controller ?? new AbortController();
    const { onMustWait, stop } = this.response.watchWait(controller);
    this.#stopWatch = stop;
    return { ...request, controller, onMustWait };
  }

  /** Keeps the lock for the interceptors of the route, if it has any. */
  #withInterceptors(call: MethodCall, request: LockRequest): LockRequest {
    const chain = InterceptorChain.of(this.response.raw);
    if (!chain?.attempt) return request;
    const { keys, once } = request.names;
    const keptBy = new InterceptedCall(call, chain, chain.attempt, JSON.stringify([keys, once]));
    const withLock: LockRequest['withLock'] = (options, work) =>
      keptBy.run((watched) => request.withLock(options, watched), work);
    return { ...request, keptBy, withLock };
  }
}

/** Other code than the router calls a route handler, or a decorator has hidden the response. */
export function callerWithoutRequest(ownArguments: CallArguments): Caller {
  return { arguments: ownArguments, checkResult };
}

function checkResult(call: MethodCall, result: unknown): void {
  refuseReturnedHandler(call, result);
  // A unit test may call a route handler. Then no response is sent.
  if (!isUnread(result) || !hasHttpServer(call.manager)) return;
  throw new TypeError(
    `${call.name} returned a stream, but its lock would be released before the stream is sent, because Nest did not call the method itself. ` +
      'Put @WithLock on the route handler that sends the stream, above all decorators that wrap the method.',
  );
}
