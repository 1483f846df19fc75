import type { Prng } from './prng.js';
import type { SimulatedProcess } from './simulated-process.js';
import type { Timeline } from './timeline.js';

const MAX_LATENCY_MS = 3;

export interface Server {
  /** The server hangs. It handles requests when it continues. */
  frozen: boolean;
  /** The server is down and refuses connections. */
  down: boolean;
  /** The number of restarts. A restart ends all connections, and with them everything that is in transit. */
  restarts?: number;
}

/** The network between one process and one server. */
export class NetworkLink {
  /** disconnected: sending fails at once. dropping: messages are lost without an error. */
  state: 'up' | 'disconnected' | 'dropping' = 'up';

  constructor(
    private readonly process: SimulatedProcess,
    private readonly server: Server,
    private readonly timeline: Timeline,
    private readonly prng: Prng,
    /** The fraction of messages that are delayed, and the longest delay. */
    private readonly delays: { readonly rate: number; readonly maxMs: number },
  ) {}

  get isDisconnected(): boolean {
    return this.state === 'disconnected' || this.server.down;
  }

  /** Calls `serve` on the server, after `delayMs` at the earliest, and then `onReply` in the process. Either message can be lost. */
  send<T>(serve: () => T, onReply: (reply: T) => void, delayMs = 0): void {
    this.#transmit(() => {
      const reply = serve();
      this.push(() => onReply(reply));
    }, delayMs + this.process.aheadMs);
  }

  /** Sends something from the server to the process without a request. */
  push(onMessage: () => void): void {
    this.#transmit(() => this.process.run(onMessage));
  }

  #transmit(deliver: () => void, delayMs = 0): void {
    if (this.#losesMessages) return;
    const { restarts } = this.server;
    const extraMs = this.prng.chance(this.delays.rate) ? this.prng.between(0, this.delays.maxMs) : 0;
    const latencyMs = delayMs + this.prng.between(0.1, MAX_LATENCY_MS) + extraMs;
    this.timeline.schedule(latencyMs, () => this.#arrive(deliver, restarts));
  }

  #arrive(deliver: () => void, restarts: number | undefined): void {
    if (this.#losesMessages || restarts !== this.server.restarts) return;
    if (this.server.frozen) this.timeline.schedule(MAX_LATENCY_MS, () => this.#arrive(deliver, restarts));
    else deliver();
  }

  get #losesMessages(): boolean {
    return this.state !== 'up' || this.server.down;
  }
}
