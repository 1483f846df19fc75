import type { ServerResponse } from 'node:http';
import type { RouteParameters } from './internals/route-parameters.js';
import { HandlerAnswer, isRedirect } from './handler-answer.js';
import { FIRST_ERROR_STATUS } from '../errors/error-response.js';
import { HandlerStatus } from './handler-status.js';
import { isWebResponse } from '../calls/streams.js';

/**
 * Whether the work of a route handler has succeeded, so that `once` may mark it as done. That is independent of what
 * the client has got: work can succeed after a timeout, and fail after a 202.
 */
export class WorkOutcome {
  #handlerStatus: HandlerStatus | undefined;
  #answer: HandlerAnswer | undefined;

  /** @param fastifyReply the object that Fastify has around the response */
  constructor(
    private readonly response: ServerResponse,
    private readonly fastifyReply: object | undefined,
    private readonly parameters: RouteParameters,
  ) {}

  /**
   * Runs the handler, and keeps its status and its answer apart from those of other code, for `hasHandlerFailed`.
   * @param args the arguments that the handler will get
   */
  watchHandler(args: unknown[], handler: () => Promise<unknown>): Promise<unknown> {
    if (this.parameters.isSentByHandler) this.#watchAnswer(args);
    if (!this.#isKnownToHandler) return handler();
    this.#handlerStatus = new HandlerStatus(this.response);
    return this.#handlerStatus.watch(handler);
  }

  #watchAnswer(args: unknown[]): void {
    const { nextIndex } = this.parameters;
    const answer = new HandlerAnswer(() => this.#handlerStatus?.isOtherCode === true);
    this.#answer = answer;
    if (nextIndex !== undefined && typeof args[nextIndex] === 'function') {
      args[nextIndex] = answer.watchNext(args[nextIndex] as () => unknown);
    }
    if (!this.#isKnownToHandler) return;
    if (this.fastifyReply) answer.watchFastifyReply(this.fastifyReply);
    else answer.watchResponse(this.response);
  }

  /** Whether other code has sent an error in place of the handler. */
  get isAnswerReplaced(): boolean {
    return this.#handlerStatus?.statusIfReplaced !== undefined;
  }

  /**
   * Whether the handler itself reports an error, with its status, its result or a call of its framework. An
   * interceptor can answer in its place, for example after a timeout, which says nothing about the work.
   */
  hasHandlerFailed(result: unknown): boolean {
    const { isSentByHandler } = this.parameters;
    if (this.#answer?.isError) return true;
    // Fastify treats a returned error like a thrown one. Express sends it as data.
    if (this.fastifyReply && !isSentByHandler && result instanceof Error) return !isRedirect(result);
    if (isWebResponse(result)) return result.status >= FIRST_ERROR_STATUS;
    // The handler has left the answer to Nest, and no other code has sent one.
    if (!isSentByHandler && !this.response.headersSent) return this.#isKnownToHandler && this.#hasErrorStatus;
    const status = this.#handlerStatus?.statusIfReplaced;
    return status === undefined ? isSentByHandler && this.#hasErrorStatus : status >= FIRST_ERROR_STATUS;
  }

  /** Read this after the end. Work whose response reports an error or breaks off is not done, because the client asks again. */
  get hasResponseFailed(): boolean {
    if (this.#hasErrorStatus || this.#answer?.isError) return true;
    // A whole body that has been passed to the framework counts as written.
    return !this.#answer?.isWhole && !this.response.writableEnded;
  }

  /** Whether the handler has the response as a parameter, and so can set its status. */
  get #isKnownToHandler(): boolean {
    return this.parameters.responseIndex !== undefined;
  }

  /** This reads the status that was set last, which need not be the one that was sent. */
  get #hasErrorStatus(): boolean {
    return this.response.statusCode >= FIRST_ERROR_STATUS;
  }
}
