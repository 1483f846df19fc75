import { once } from 'node:events';
import { connect, createServer, type AddressInfo, type Socket } from 'node:net';

/**
 * Returns the bytes for the client, or `close` to close its connection.
 * @param request what the client has sent since the last reply
 * @param index 0 for the first reply on a connection
 */
export type Rewrite = (reply: Buffer, request: Buffer, index: number) => Buffer | 'close';

/** A proxy on loopback that changes the replies of a server, in the parts in which they arrive. */
export class RewritingProxy {
  rewrite: Rewrite | undefined;
  connections = 0;
  /** How often data has arrived from clients. */
  requests = 0;
  #idleLimitMs = 0;
  readonly #sockets = new Set<Socket>();
  readonly #server = createServer({ noDelay: true }, (client) => this.#serve(client));

  private constructor(private readonly targetPort: number) {}

  static async start(targetPort: number): Promise<RewritingProxy> {
    const proxy = new RewritingProxy(targetPort);
    await once(proxy.#server.listen(0, '127.0.0.1'), 'listening');
    return proxy;
  }

  get port(): number {
    return (this.#server.address() as AddressInfo).port;
  }

  /** Closes each connection that is silent for this time. 0 ends that. */
  closeIdle(limitMs: number): void {
    this.#idleLimitMs = limitMs;
    for (const socket of this.#sockets) socket.setTimeout(limitMs);
  }

  async close(): Promise<void> {
    for (const socket of this.#sockets) socket.destroy();
    await once(this.#server.close(), 'close');
  }

  #serve(client: Socket): void {
    this.connections++;
    const target = connect({ port: this.targetPort, host: '127.0.0.1', noDelay: true });
    const request: Buffer[] = [];
    let index = 0;
    client.on('data', (bytes: Buffer) => {
      this.requests++;
      request.push(bytes);
      target.write(bytes);
    });
    target.on('data', (bytes: Buffer) => {
      const sent = Buffer.concat(request.splice(0));
      const reply = this.rewrite?.(bytes, sent, index) ?? bytes;
      index++;
      if (reply === 'close') client.destroy();
      else client.write(reply);
    });
    client.on('close', () => target.destroy());
    target.on('close', () => client.end());
    for (const socket of [client, target]) {
      this.#sockets.add(socket);
      socket.setTimeout(this.#idleLimitMs).on('timeout', () => socket.destroy());
      socket.on('error', () => undefined); // 'close' follows
      socket.on('close', () => this.#sockets.delete(socket));
    }
  }
}
