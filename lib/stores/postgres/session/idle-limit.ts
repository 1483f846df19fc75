import type { Timers } from '../../../common/runtime.js';
import { idleLimitMs, type PostgresSettings } from '../postgres.options.js';
import { setIdleLimit } from './session-setup.js';
import type { Session } from './session.js';
import type { CallStatement } from './statement.js';

/** The last of the waiting changes replaces the others. */
const SET_IDLE_LIMIT: CallStatement<{ ms: 'text' }> = {
  scope: 'call',
  label: 'set_idle_limit',
  priority: 'urgent',
  parameters: { ms: 'text' },
  text: setIdleLimit('$1'),
  keyOf: () => 'idle limit',
  merge: (_, latest) => latest,
};

/**
 * For how long the server keeps one session while its process is frozen or disconnected. That must outlast the lease of
 * each held lock, and no more than that, because all keys of the session stay locked meanwhile.
 */
export class IdleLimit {
  /** The limits above the default, by the held lock that needs them. */
  readonly #needed = new Map<object, number>();
  #limitMs: number;
  #lastChange: Promise<unknown> | undefined;
  /** Set for one heartbeat after the limit was checked, so that a series of long locks shares its statements. */
  #cancelPause: (() => void) | undefined;

  constructor(
    private readonly session: Session,
    private readonly settings: PostgresSettings,
    /** The limit with which the session was set up. */
    private readonly defaultMs: number,
    private readonly timers: Timers,
  ) {
    this.#limitMs = defaultMs;
  }

  /**
   * Makes the limit outlast a lease of this ttl, until the lock has ended. Later queries are sent after the change.
   * @returns undefined if the default is enough, or a promise that resolves when the limit is set or the session is lost
   */
  cover(lock: object, ttlMs: number): Promise<unknown> | undefined {
    const limitMs = idleLimitMs(this.settings, ttlMs);
    if (limitMs <= this.defaultMs) return undefined;
    this.#needed.set(lock, Math.max(limitMs, this.#needed.get(lock) ?? 0));
    if (limitMs > this.#limitMs) this.#change(limitMs);
    return this.#lastChange;
  }

  lockEnded(lock: object): void {
    if (this.#needed.size > 0 && this.#needed.delete(lock) && !this.#cancelPause) this.#lower();
  }

  sessionLost(): void {
    this.#cancelPause?.();
  }

  #lower(): void {
    let limitMs = this.defaultMs;
    for (const neededMs of this.#needed.values()) limitMs = Math.max(limitMs, neededMs);
    if (limitMs < this.#limitMs) this.#change(limitMs);
    this.#cancelPause = this.timers.start(() => {
      this.#cancelPause = undefined;
      if (this.#limitMs > this.defaultMs) this.#lower();
    }, this.settings.heartbeatMs);
  }

  #change(limitMs: number): void {
    const { session } = this;
    this.#limitMs = limitMs;
    this.#lastChange = session
      .query(SET_IDLE_LIMIT, { ms: String(limitMs) })
      .catch((error: Error) => session.abort(error));
  }
}
