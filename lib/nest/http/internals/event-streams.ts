import type { ServerResponse } from 'node:http';
import { isPromise } from 'node:util/types';
import { EMPTY, isObservable, Observable, Subscriber } from 'rxjs';
import { patchShared } from '../../internals/shared-methods.js';

interface ResponseController {
  /** @param result an Observable. Newer versions also pass a promise of one. */
  sse?: (result: unknown, response: ServerResponse, ...further: unknown[]) => unknown;
}

const skippedResponses = new WeakSet<ServerResponse>();

/**
 * Makes Nest send no event for the `undefined` of a skipped call. The method can't return an empty stream itself, because
 * a decorator or an interceptor may replace `undefined` by its own events.
 */
export function markAsSkipped(response: ServerResponse): void {
  skippedResponses.add(response);
}

/**
 * Passes the error of each open event stream through `mapError`. No exception filter sees such an error, and older
 * versions of Nest write its message into the stream.
 */
export function patchEventStreams(mapError: (error: unknown) => unknown): void {
  patchShared<ResponseController>('sse', (sse, result, response, ...further) => {
    const prepare = (events: unknown): unknown => {
      if (events === undefined && skippedResponses.has(response)) return EMPTY;
      if (!isObservable(events)) return events;
      // rxjs 7.1 has its operators in another entry point, which ES modules can't import.
      return new Observable((subscriber) => {
        const forwarder = new Subscriber<unknown>({
          next: (event: unknown) => {
            if (event !== undefined || !skippedResponses.has(response)) subscriber.next(event);
          },
          error: (error: unknown) => subscriber.error(response.headersSent ? mapError(error) : error),
          complete: () => subscriber.complete(),
        });
        // This comes first, so that a synchronous source stops as soon as Nest unsubscribes.
        subscriber.add(forwarder);
        events.subscribe(forwarder);
      });
    };
    return sse(isPromise(result) ? result.then(prepare) : prepare(result), response, ...further);
  });
}
