import { once } from 'node:events';
import { connect, createServer, type AddressInfo, type Server, type Socket } from 'node:net';
import { ROUND_MS, type Rounds } from './rounds.js';

const QUIET_MS = 10 * ROUND_MS;

/**
 * The network between one instance and its servers. It delivers the replies in rounds, because replies that trickle in
 * on a busy machine would each count as a round trip.
 */
export class CountingNetwork {
  /** The longest chain of requests that were each sent after the answer to the one before, on any connection. */
  #longestChain = 0;
  #chainAtReset = 0;
  readonly #proxies: Server[] = [];
  readonly #sockets = new Set<Socket>();

  constructor(private readonly rounds: Rounds) {}

  get roundTrips(): number {
    return this.#longestChain - this.#chainAtReset;
  }

  /** The chain itself continues, because the answer to an earlier request, such as a heartbeat, can still arrive. */
  resetCount(): void {
    this.#chainAtReset = this.#longestChain;
  }

  /** Returns the URL with which the instance reaches this server. */
  async route(url: string): Promise<string> {
    const address = new URL(url);
    const port = Number(address.port);
    const proxy = createServer({ noDelay: true }, (client) => this.#forward(client, port));
    this.#proxies.push(proxy);
    await once(proxy.listen(0, '127.0.0.1'), 'listening');
    address.port = String((proxy.address() as AddressInfo).port);
    return address.href;
  }

  /** Waits for the requests that follow a call in the background. The heartbeats of many connections never end. */
  async untilQuiet(): Promise<void> {
    for (let before = -Infinity; this.roundTrips - before > 1; await this.rounds.sleep(QUIET_MS)) {
      before = this.roundTrips;
    }
  }

  close(): void {
    for (const proxy of this.#proxies) proxy.close();
    for (const socket of this.#sockets) socket.destroy();
  }

  #inNextRound(deliver: () => void): void {
    this.rounds.start(deliver, ROUND_MS);
  }

  #forward(client: Socket, port: number): void {
    const server = connect({ port, host: '127.0.0.1', noDelay: true });
    let trip = 0;
    client.on('data', (bytes) => {
      trip = this.#longestChain + 1;
      this.rounds.requestSent(server);
      server.write(bytes);
    });
    server.on('close', () => this.rounds.requestEnded(server));
    server.on('data', (bytes) => {
      this.rounds.requestEnded(server);
      const answered = trip;
      this.#inNextRound(() => {
        this.#longestChain = Math.max(this.#longestChain, answered);
        client.write(bytes);
      });
    });
    for (const [from, to] of [
      [client, server],
      [server, client],
    ] as const) {
      this.#sockets.add(from);
      from.on('error', () => undefined).on('close', () => this.#inNextRound(() => to.end()));
    }
  }
}
