import type { Timers } from '../../../common/runtime.js';
import { ONE_REQUEST, ServerTimeout } from '../../../common/server-timeout.js';
import type { RedisClient } from '../redis-client.js';
import { ignoreFurtherSocketErrors } from './socket-errors.js';

/** A lower value replaces a dead connection sooner. A higher value tolerates a server that is blocked for longer. */
const MAX_HANG_MS = 5000;
/** The time for a late reply, before a second connection is opened and after that one is ready. */
const GRACE_MS = 200;
const OPEN_STATES = ['connecting', 'connect', 'ready'];

/** Reconnects a client that is connected and does not get ready, or that does not answer after a timeout. */
export class HangDetector {
  #cancelTimer: (() => void) | undefined;
  #cancelHalfTime: (() => void) | undefined;
  #cancelGrace: (() => void) | undefined;
  #secondClient: RedisClient | undefined;

  constructor(
    private readonly client: RedisClient,
    private readonly timers: Timers,
  ) {
    client.on('connect', this.start);
    client.on('ready', this.stop);
    client.on('close', this.stop);
  }

  readonly start = (): void => {
    this.#cancelTimer ??= this.#reconnectAfter(MAX_HANG_MS);
    // By then, the address may lead to another server, which only a new connection reaches.
    this.#cancelHalfTime ??= this.timers.start(() => this.#openSecondClient(), MAX_HANG_MS / 2);
  };

  /**
   * Like `start`, but reconnects sooner if the server answers on a second connection. Then the network has dropped the
   * first one in silence, as it does while a serverless function is frozen.
   */
  requestTimedOut(): void {
    this.start();
    this.#cancelGrace ??= this.timers.start(() => this.#openSecondClient(), GRACE_MS);
  }

  readonly stop = (): void => {
    this.#cancelTimer?.();
    this.#cancelHalfTime?.();
    this.#cancelGrace?.();
    this.#secondClient?.disconnect();
    this.#cancelTimer = this.#cancelHalfTime = this.#cancelGrace = this.#secondClient = undefined;
  };

  #openSecondClient(): void {
    const { isCluster, status } = this.client;
    if (isCluster || !OPEN_STATES.includes(status)) return;
    this.#secondClient?.disconnect();
    const second = (this.#secondClient = this.client.duplicate?.() as RedisClient | undefined);
    if (second) ignoreFurtherSocketErrors(second);
    second?.on('error', () => undefined);
    second?.on('ready', () => {
      if (second !== this.#secondClient) return;
      this.#cancelGrace?.();
      this.#cancelGrace = this.#reconnectAfter(GRACE_MS);
    });
  }

  #reconnectAfter(limitMs: number): () => void {
    const timeout = new ServerTimeout(this.timers, limitMs, this.#reconnect, { ...ONE_REQUEST, keepAlive: false });
    return () => timeout.cancel();
  }

  readonly #reconnect = (): void => {
    this.stop();
    this.client.disconnect(true);
  };
}
