import type { ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import { patch } from '../../common/patch.js';

/*
 * The start and the end of a response. That of a serverless adapter only resembles the one of Node.js: its sockets are
 * stand-ins, it never emits 'close', and its `writableFinished` stays false.
 */

const REMOVE_NOTHING = (): void => undefined;

/** Calls `listener` once, immediately if the response has started already. Returns a function that removes it. */
export function onResponseStart(response: ServerResponse, listener: () => void): () => void {
  if (response.headersSent) {
    listener();
    return REMOVE_NOTHING;
  }
  let pending: (() => void) | undefined = listener;
  // Node.js has no event for this, but each way to send a response calls this method.
  patch(response, 'writeHead', (writeHead, ...args) => {
    const result = writeHead(...args);
    pending?.();
    pending = undefined;
    return result;
  });
  return () => {
    pending = undefined;
  };
}

/**
 * Calls `listener` once, immediately if the response has ended already. Returns a function that removes it.
 * @param listener learns whether the connection has closed before the response was sent
 */
export function onResponseEnd(response: ServerResponse, listener: (isCutOff: boolean) => void): () => void {
  const connection = connectionOf(response);
  const isSent = hasRealSocket(response) ? response.writableFinished : response.writableEnded;
  if (isSent || response.destroyed || connection?.destroyed) {
    listener(!response.writableEnded);
    return REMOVE_NOTHING;
  }
  const end = (isCutOff: boolean): void => {
    removeListeners();
    listener(isCutOff);
  };
  const onFinish = (): void => end(false);
  const onClose = (): void => end(true);
  const removeListeners = (): void => {
    removeListener(response, 'finish', onFinish);
    removeListener(response, 'close', onClose);
    removeConnectionListener?.();
  };
  response.once('finish', onFinish);
  response.once('close', onClose);
  const removeConnectionListener = connection && onConnectionClose(connection, onClose);
  return removeListeners;
}

/** A mock can have only one of the two names of this method. */
function removeListener(response: ServerResponse, event: string, listener: () => void): void {
  response['off' in (response as object) ? 'off' : 'removeListener'](event, listener);
}

/** Closes the connection, so that the client sees that the body is incomplete. */
export function destroyResponse(response: ServerResponse): void {
  response.destroy();
  if (!hasRealSocket(response)) response.emit('close');
}

/** A response that waits for an earlier one on its connection gets its socket later. */
function hasRealSocket({ socket }: ServerResponse): boolean {
  return !socket || socket.writableLength !== undefined;
}

/**
 * Returns the connection that must be watched, because a response that waits for an earlier one doesn't notice when it
 * closes. With HTTP/2, each response has its own stream, and doesn't wait.
 */
function connectionOf(response: ServerResponse): Socket | undefined {
  const { socket } = response.req;
  const canBeWatched = hasRealSocket(response) && typeof socket?.once === 'function';
  return canBeWatched && !('createPushResponse' in response) ? socket : undefined;
}

const connectionListeners = new WeakMap<Socket, { all: Set<() => void>; callAll: () => void }>();

/**
 * Calls `listener` when the connection closes. Returns a function that removes the listener. Each connection gets only
 * one listener, because Node.js warns of a leak if there are more than ten, and a client can send many requests on it.
 */
function onConnectionClose(connection: Socket, listener: () => void): () => void {
  const { all, callAll } = connectionListeners.getOrInsertComputed(connection, () => ({
    all: new Set(),
    callAll: () => all.forEach((each) => each()),
  }));
  if (all.size === 0) connection.once('close', callAll);
  all.add(listener);
  return () => {
    if (!all.delete(listener) || all.size > 0) return;
    connectionListeners.delete(connection);
    connection.off('close', callAll);
  };
}
