import { patch } from '../../../../common/patch.js';
import { findNestPrototype } from '../nest-classes.js';
import type { Transport } from './transport.js';

interface TcpServer {
  readonly bindHandler: unknown;
  /** Since Nest 12, it passes an event for a `@MessagePattern` method to that method without `handleEvent`. */
  dispatchMessage?: (socket: unknown, packet: { readonly id?: unknown }, pattern: unknown, context: object) => unknown;
}

const SERVER_METHODS = ['bindHandler', 'getSocketInstance', 'handleClose'];

export function isTcpServer(server: object): server is TcpServer {
  return findNestPrototype(server, SERVER_METHODS) !== undefined;
}

/** The server answers each packet that has an id, on the connection that it came from. */
export function tcpTransport(server: TcpServer): Transport {
  const withoutId = new WeakSet<object>();
  // Before Nest 12, a method with this name belongs to a subclass of the application.
  if (findNestPrototype<TcpServer>(server, SERVER_METHODS)?.dispatchMessage) {
    patch(server, 'dispatchMessage', (dispatchMessage, socket, packet, pattern, context) => {
      if (packet.id === undefined) withoutId.add(context);
      return dispatchMessage(socket, packet, pattern, context);
    });
  }
  return { envelopeOf: ([, context]) => ({ hasReplyAddress: !withoutId.has(context as object) }) };
}
