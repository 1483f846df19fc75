import { HttpException } from '@nestjs/common';
import type { ServerResponse } from 'node:http';
import { isObservable } from 'rxjs';
import { queueMicrotask } from '../../common/runtime.js';
import { AnsweredException } from '../errors/started-responses.js';
import type { RouteParameters } from './internals/route-parameters.js';
import { sentStatusOf } from '../internals/sent-status.js';
import { FIRST_ERROR_STATUS } from '../errors/error-response.js';
import { onResponseEnd } from '../internals/response-events.js';
import { isStream } from '../calls/streams.js';
import { WorkOutcome } from './work-outcome.js';

/** Not an official status. Access logs show it for a client that has disconnected. */
const CLIENT_CLOSED_REQUEST = 499;
const ACCEPTED = 202;
const FIRST_REDIRECT_STATUS = 300;

const handledResponses = new WeakSet<ServerResponse>();

/**
 * What the client has got, from the handler or from other code.
 * - `pending`: nothing yet, or only a part.
 * - `cut off`: its connection has closed before the end.
 * - `accepting`, `accepted`: the start of an answer that promises the work, or all of it.
 * - `dismissed`: another whole answer that reports no error, such as a cached result or a redirect.
 * - `error`: a whole answer with an error status.
 */
export type ClientState = 'pending' | 'cut off' | 'accepting' | 'accepted' | 'dismissed' | 'error';

/** The response of a route handler with `@WithLock`. The lock is held until the response has been sent. */
export class HttpResponse {
  #hasClientLeft = false;
  /** Whether the handler sends the response through `@Res()` or `@Next()`. Otherwise Nest sends its result. */
  readonly isSentByHandler: boolean;
  /** Whether the work has succeeded, which `clientState` doesn't say. */
  readonly outcome: WorkOutcome;

  /** @param fastifyReply the object that Fastify has around the response */
  constructor(
    readonly raw: ServerResponse,
    fastifyReply: object | undefined,
    parameters: RouteParameters,
  ) {
    this.isSentByHandler = parameters.isSentByHandler;
    this.outcome = new WorkOutcome(raw, fastifyReply, parameters);
  }

  /** Whether the body is still being sent after the handler has returned `result`. */
  isStreamed(result: unknown): boolean {
    if (!this.isSentByHandler) return isStream(result) || isObservable(result);
    return !this.raw.writableEnded && !this.outcome.isAnswerReplaced;
  }

  /** Whether the client may have received a part of the response. */
  get hasStarted(): boolean {
    return this.raw.headersSent;
  }

  get clientState(): ClientState {
    const isWhole = this.raw.writableEnded && !this.#hasClientLeft;
    if (this.hasStarted && this.#promisesWork) return isWhole ? 'accepted' : 'accepting';
    if (!isWhole) return this.#hasClientLeft ? 'cut off' : 'pending';
    return this.sentStatus < FIRST_ERROR_STATUS ? 'dismissed' : 'error';
  }

  /** A client that gets a success for a change doesn't ask again. For a read, it can be a substitute from a cache. */
  get #promisesWork(): boolean {
    const { method } = this.raw.req;
    const isRead = method === 'GET' || method === 'HEAD';
    return isRead ? this.sentStatus === ACCEPTED : this.sentStatus < FIRST_REDIRECT_STATUS;
  }

  /** It can differ from `statusCode`, which Nest also sets after other code has answered. */
  get sentStatus(): number {
    return sentStatusOf(this.raw);
  }

  /** Whether `handlerRuns` was called for any call of this request. */
  get hasHandlerRun(): boolean {
    return handledResponses.has(this.raw);
  }

  handlerRuns(): void {
    handledResponses.add(this.raw);
  }

  /** Resolves when the response has been sent or has failed, or the client has disconnected. */
  waitForEnd(): Promise<void> {
    return new Promise((resolve) => this.onEnd(resolve));
  }

  /**
   * Aborts `controller` when the client disconnects or gets an error. If the client is `dismissed`, aborts it only if the
   * call must wait, so that the call still gets a free key, as it does without `wait`.
   */
  watchWait(controller: AbortController): { readonly onMustWait: () => void; readonly stop: () => void } {
    const message = 'The client disconnected, or got an answer, while its request waited for a lock.';
    const abort = (): void => {
      const Exception = this.hasStarted ? AnsweredException : HttpException;
      controller.abort(new Exception(message, CLIENT_CLOSED_REQUEST));
    };
    let mustWait = false;
    const onMustWait = (): void => {
      if (!mustWait && this.clientState === 'dismissed') queueMicrotask(abort);
      mustWait = true;
    };
    const stop = this.onEnd(() => {
      const state = this.clientState;
      if (state === 'accepting' || state === 'accepted') return;
      if (state !== 'dismissed' || mustWait) abort();
    });
    return { onMustWait, stop };
  }

  /** Calls `listener` once, immediately if the response has ended already. Returns a function that removes it. */
  onEnd(listener: () => void): () => void {
    return onResponseEnd(this.raw, (isCutOff) => {
      // Nest and other code call `end()` after a disconnect, which answers nobody.
      this.#hasClientLeft ||= isCutOff;
      listener();
    });
  }
}
