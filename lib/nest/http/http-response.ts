import { HttpException } from '@nestjs/common';
import type { HttpAdapterHost } from '@nestjs/core';
import type { Server, ServerResponse } from 'node:http';
import { isObservable } from 'rxjs';
import { queueMicrotask } from '../../common/runtime.js';
import type { LockManager } from '../../manager/lock-manager.js';
import { markAsSkipped } from '../internals/event-streams.js';
import { sentStatusOf } from '../internals/sent-status.js';
import { HandlerAnswer, isRedirect } from './handler-answer.js';
import { FIRST_ERROR_STATUS, HandlerStatus } from './handler-status.js';
import { markAsEndless } from './open-requests.js';
import { destroyResponse, onResponseEnd, onResponseStart } from './response-events.js';
import { isStream, isWebResponse } from './streams.js';

/** Not an official status. Access logs show it for a client that has disconnected. */
const CLIENT_CLOSED_REQUEST = 499;
const ACCEPTED = 202;

const handledResponses = new WeakSet<ServerResponse>();

/** What the parameters of a route handler let it do with its response. */
export interface ResponseParameters {
  readonly isSentByHandler: boolean;
  /** Whether the handler has the response as a parameter, and so can set its status. */
  readonly isKnownToHandler: boolean;
  /** The position of `@Next()`. */
  readonly nextIndex: number | undefined;
}

/** The response of a route handler with `@WithLock`. The lock is held until the response has been sent. */
export class HttpResponse {
  #handlerStatus: HandlerStatus | undefined;
  #answer: HandlerAnswer | undefined;
  #hasClientLeft = false;
  /** Whether the handler sends the response through `@Res()` or `@Next()`. Otherwise Nest sends its result. */
  readonly isSentByHandler: boolean;

  /** @param fastifyReply the object that Fastify has around the response */
  constructor(
    private readonly response: ServerResponse,
    private readonly fastifyReply: object | undefined,
    private readonly parameters: ResponseParameters,
  ) {
    this.isSentByHandler = parameters.isSentByHandler;
  }

  /**
   * Runs the handler, and keeps its status and its answer apart from those of other code, for `hasHandlerFailed`.
   * @param args the arguments that the handler will get
   */
  watchHandler(args: unknown[], handler: () => Promise<unknown>): Promise<unknown> {
    if (this.isSentByHandler) this.#watchAnswer(args);
    if (!this.parameters.isKnownToHandler) return handler();
    this.#handlerStatus = new HandlerStatus(this.response);
    return this.#handlerStatus.watch(handler);
  }

  #watchAnswer(args: unknown[]): void {
    const { isKnownToHandler, nextIndex } = this.parameters;
    const answer = new HandlerAnswer(() => this.#handlerStatus?.isOtherCode === true);
    this.#answer = answer;
    if (nextIndex !== undefined && typeof args[nextIndex] === 'function') {
      args[nextIndex] = answer.watchNext(args[nextIndex] as () => unknown);
    }
    if (!isKnownToHandler) return;
    if (this.fastifyReply) answer.watchFastifyReply(this.fastifyReply);
    else answer.watchResponse(this.response);
  }

  /** Whether the body is still being sent after the handler has returned `result`. */
  isStreamed(result: unknown): boolean {
    if (!this.isSentByHandler) return isStream(result) || isObservable(result);
    return !this.response.writableEnded && this.#handlerStatus?.statusIfReplaced === undefined;
  }

  /** Whether the client may have received a part of the response. */
  get hasStarted(): boolean {
    return this.response.headersSent;
  }

  /**
   * Whether the handler itself reports an error, with its status, its result or a call of its framework. An
   * interceptor can answer in its place, for example after a timeout, which says nothing about the work.
   */
  hasHandlerFailed(result: unknown): boolean {
    if (this.#answer?.isError) return true;
    // Fastify treats a returned error like a thrown one. Express sends it as data.
    if (this.fastifyReply && !this.isSentByHandler && result instanceof Error) return !isRedirect(result);
    if (isWebResponse(result)) return result.status >= FIRST_ERROR_STATUS;
    // The handler has left the answer to Nest, and no other code has sent one.
    if (!this.isSentByHandler && !this.hasStarted) return this.parameters.isKnownToHandler && this.hasErrorStatus;
    const status = this.#handlerStatus?.statusIfReplaced;
    return status === undefined ? this.isSentByHandler && this.hasErrorStatus : status >= FIRST_ERROR_STATUS;
  }

  get isDisconnected(): boolean {
    return this.response.destroyed || this.response.req.socket?.destroyed;
  }

  /** Read this after the end. Work whose response reports an error or breaks off is not done, because the client asks again. */
  get hasFailed(): boolean {
    return this.hasErrorStatus || !this.isComplete;
  }

  get hasErrorStatus(): boolean {
    return this.response.statusCode >= FIRST_ERROR_STATUS;
  }

  markAsEndless(): void {
    markAsEndless(this.response);
  }

  /** Whether the whole body was written, or has been passed to the framework. */
  get isComplete(): boolean {
    if (this.#answer?.isError) return false;
    return this.#answer?.isWhole === true || this.response.writableEnded;
  }

  /** Whether the client was told that its request will be handled later. */
  get isAccepted(): boolean {
    return this.hasStarted && sentStatusOf(this.response) === ACCEPTED;
  }

  /** Whether the client has got another answer that reports no error, such as a cached result or a redirect. */
  get isDismissed(): boolean {
    return this.successStatus !== undefined && !this.isAccepted;
  }

  /** Undefined unless the client has got a whole answer that reports no error. */
  get successStatus(): number | undefined {
    if (!this.response.writableEnded || this.#hasClientLeft) return undefined;
    const status = sentStatusOf(this.response);
    return status < FIRST_ERROR_STATUS ? status : undefined;
  }

  /** Whether `handlerRuns` was called for any call of this request. */
  get hasHandlerRun(): boolean {
    return handledResponses.has(this.response);
  }

  handlerRuns(): void {
    handledResponses.add(this.response);
  }

  /** Resolves when the response has been sent or has failed, or the client has disconnected. */
  waitForEnd(): Promise<void> {
    return new Promise((resolve) => this.onEnd(resolve));
  }

  /**
   * Aborts `controller` when the client disconnects or gets an error. Any other answer but 202 aborts it only if the call
   * is blocked, so that the call still gets a free key, as it does without `wait`.
   */
  watchWait(controller: AbortController): { readonly onBlocked: () => void; readonly stop: () => void } {
    const message = 'The client disconnected while its request waited for a lock.';
    const abort = (): void => controller.abort(new HttpException(message, CLIENT_CLOSED_REQUEST));
    let isBlocked = false;
    const onBlocked = (): void => {
      if (!isBlocked && this.isDismissed) queueMicrotask(abort);
      isBlocked = true;
    };
    const stop = this.onEnd(() => {
      if (this.isDismissed ? isBlocked : !this.isAccepted) abort();
    });
    return { onBlocked, stop };
  }

  /** Sends an empty response if the handler would have sent it, but doesn't run. Otherwise Nest sends it. */
  endSkipped(): void {
    if (this.isSentByHandler) this.response.end();
  }

  /** Makes the event stream of a handler that doesn't run empty. */
  skipEvents(): void {
    markAsSkipped(this.response);
  }

  /** Closes the connection, so that the client sees that the body is incomplete. */
  destroy(): void {
    destroyResponse(this.response);
  }

  /** Calls `listener` once, immediately if the response has started already. Returns a function that removes it. */
  onStart(listener: () => void): () => void {
    return onResponseStart(this.response, listener);
  }

  /** Calls `listener` once, immediately if the response has ended already. Returns a function that removes it. */
  onEnd(listener: () => void): () => void {
    return onResponseEnd(this.response, (isCutOff) => {
      // Nest and other code call `end()` after a disconnect, which answers nobody.
      this.#hasClientLeft ||= isCutOff;
      listener();
    });
  }
}

const adapterHosts = new WeakMap<LockManager, HttpAdapterHost>();

export function setHttpAdapterHost(manager: LockManager, host: HttpAdapterHost): void {
  adapterHosts.set(manager, host);
}

/** Whether the application of this manager accepts HTTP requests. */
export function hasHttpServer(manager: LockManager): boolean {
  const server = adapterHosts.get(manager)?.httpAdapter?.getHttpServer() as Server | undefined;
  return server?.listening ?? false;
}
