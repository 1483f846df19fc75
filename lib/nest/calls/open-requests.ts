import { AsyncLocalStorage } from 'node:async_hooks';
import type { Server, ServerResponse } from 'node:http';
import type { AwaitedRequest } from '../../locks/shutdown/task-group.js';

const currentResponse = new AsyncLocalStorage<ServerResponse>();
const endless = new WeakSet<ServerResponse>();

/**
 * Records which code runs for which request of a server. Nest waits for open requests when it closes, also if a service
 * takes the lock instead of the route handler.
 * @returns returns the request of the running code, if it has one
 */
export function trackRequests(server: Server): () => AwaitedRequest | undefined {
  server.prependListener('request', (_request, response) => currentResponse.enterWith(response));
  return () => {
    const response = currentResponse.getStore();
    return response && isOpen(response) ? { isOpen: () => isOpen(response) } : undefined;
  };
}

/** Whether the running code is known to belong to the request of this response. */
export function runsForRequest(response: ServerResponse): boolean {
  return currentResponse.getStore() === response;
}

/** For an event stream. It never ends by itself, so a shutdown has to end it. */
export function markAsEndless(response: ServerResponse): void {
  endless.add(response);
}

function isOpen(response: ServerResponse): boolean {
  return !response.writableFinished && !response.req.socket.destroyed && !endless.has(response);
}
