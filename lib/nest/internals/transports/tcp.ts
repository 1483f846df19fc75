import type { Transport } from './transport.js';

interface TcpServer {
  readonly socketClass: unknown;
  /** Since Nest 12, it passes an event for a `@MessagePattern` method to that method without `handleEvent`. */
  dispatchMessage?: (socket: unknown, packet: { readonly id?: unknown }, pattern: unknown, context: object) => unknown;
}

export function isTcpServer(server: object): server is TcpServer {
  return 'socketClass' in server;
}

/** The server answers each packet that has an id, on the connection that it came from. */
export function tcpTransport(server: TcpServer): Transport {
  const withoutId = new WeakSet<object>();
  const dispatchMessage = server.dispatchMessage?.bind(server);
  if (dispatchMessage) {
    server.dispatchMessage = (socket, packet, pattern, context) => {
      if (packet.id === undefined) withoutId.add(context);
      return dispatchMessage(socket, packet, pattern, context);
    };
  }
  return { envelopeOf: ([, context]) => ({ hasReplyAddress: !withoutId.has(context as object) }) };
}
