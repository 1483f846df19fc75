import { HttpException } from '@nestjs/common';
import type { ServerResponse } from 'node:http';
import { FIRST_ERROR_STATUS } from '../errors/error-response.js';
import { patch } from '../../common/patch.js';
import { isStream, isWebResponse } from '../calls/streams.js';

type Method = (...args: unknown[]) => unknown;

/**
 * - `none`: the handler has not answered yet.
 * - `streaming`, `streamed`: it sends, or has sent, a body in parts. Such a body can have broken off.
 * - `whole`: it has passed on its whole answer at once.
 * - `error`: it has passed on an error instead of an answer.
 */
type Answer = 'none' | 'streaming' | 'streamed' | 'whole' | 'error';

/**
 * What a route handler with `once` has passed to its framework. The response doesn't show that, because a middleware
 * or a hook can send the answer much later, and never sends it if the client has left or has got a timeout.
 */
export class HandlerAnswer {
  #answer: Answer = 'none';

  /** @param isOtherCode whether the running code is not the handler, but for example an exception filter */
  constructor(private readonly isOtherCode: () => boolean) {}

  get isWhole(): boolean {
    return this.#answer === 'whole';
  }

  get isError(): boolean {
    return this.#answer === 'error';
  }

  watchResponse(response: ServerResponse): void {
    this.#watch(response, 'write', () => 'streaming');
    // A handler that has sent only its headers may end a stream that never got its first part.
    this.#watch(response, 'end', ([body]) => (response.headersSent && !body ? 'streamed' : 'whole'));
    // With a callback, Express sends nothing.
    this.#watch(response, 'render', (args) => (typeof args.at(-1) === 'function' ? 'none' : 'whole'));
  }

  watchFastifyReply(reply: object): void {
    this.#watch(reply, 'callNotFound', () => 'error');
    this.#watch(reply, 'send', ([body]) => {
      if (body instanceof Error) return isRedirect(body) ? 'none' : 'error';
      const canBePiped = typeof (body as { readonly pipe?: unknown } | null | undefined)?.pipe === 'function';
      return canBePiped || isStream(body) || isWebResponse(body) ? 'streaming' : 'whole';
    });
  }

  /** Returns a replacement for the `next` function of Express. */
  watchNext(next: Method): Method {
    return (...args) => {
      const [error] = args;
      if (error && error !== 'route' && error !== 'router' && !isRedirect(error)) this.#record('error');
      return next(...args);
    };
  }

  #watch(target: object, name: string, toAnswer: (args: unknown[]) => Answer): void {
    patch(target as Record<string, (...args: unknown[]) => unknown>, name, (call, ...args) => {
      const answer = this.isOtherCode() ? 'none' : toAnswer(args);
      const before = this.#answer;
      // This comes first, because a middleware can turn one `end` into `write` and `end`.
      this.#record(answer);
      try {
        return call(...args);
      } catch (error) {
        this.#answer = before;
        throw error;
      }
    });
  }

  /** The first complete answer counts, because the client never gets a second one. */
  #record(answer: Answer): void {
    if (answer === 'none') return;
    if (this.#answer === 'none') this.#answer = answer;
    else if (this.#answer === 'streaming') this.#answer = answer === 'whole' ? 'streamed' : answer;
  }
}

/** An application can pass a redirect to its exception filter. */
export function isRedirect(error: unknown): boolean {
  return error instanceof HttpException && error.getStatus() < FIRST_ERROR_STATUS;
}
