import type { Session } from './session/session.js';
import type { AdvisoryId, LockId } from './sql/schema.js';
import { LISTEN_FOR_RELEASES, START_WAITING, STOP_WAITING } from './sql/lock-statements.js';

/** Gets whether the notification of a release is the reason. */
type Wake = (isNotified: boolean) => void;

interface WaitingKey {
  readonly id: LockId;
  readonly wakeCallbacks: Set<Wake>;
  /** The session that shows others that this process waits. */
  session: Session | undefined;
}

/** A release checks for waiters by locking their id for a moment. A waiter may be refused in that moment. */
const MAX_TRIES = 3;

/** Wakes attempts when a key is released. Waiting processes hold a shared advisory lock, so releases notify them. */
export class ReleaseNotifications {
  readonly #waiting = new Map<AdvisoryId, WaitingKey>();
  #session: Session | undefined;
  #listeningSession: Session | undefined;

  /** Calls `wake` when the key may have been released. Returns the unsubscribe function. */
  subscribe(id: LockId, wake: Wake): () => void {
    let waiting = this.#waiting.get(id.lock);
    if (!waiting) {
      waiting = { id, wakeCallbacks: new Set([wake]), session: undefined };
      this.#waiting.set(id.lock, waiting);
      this.#startWaiting(waiting);
    }
    waiting.wakeCallbacks.add(wake);
    return () => this.#unsubscribe(waiting, wake);
  }

  wake(lock: AdvisoryId, isNotified = false): void {
    for (const wake of [...(this.#waiting.get(lock)?.wakeCallbacks ?? [])]) wake(isNotified);
  }

  sessionOpened(session: Session): void {
    this.#session = session;
    for (const waiting of this.#waiting.values()) this.#startWaiting(waiting);
  }

  sessionLost(): void {
    this.#session = undefined;
    for (const waiting of this.#waiting.values()) waiting.session = undefined;
  }

  #startWaiting(waiting: WaitingKey): void {
    const session = this.#session;
    // If this fails, the attempt is not woken, and retries after a while.
    if (session) this.#showWaiting(session, waiting).catch(() => undefined);
  }

  async #showWaiting(session: Session, waiting: WaitingKey): Promise<void> {
    if (this.#listeningSession !== session) {
      this.#listeningSession = session;
      session.query(LISTEN_FOR_RELEASES).catch(() => (this.#listeningSession = undefined));
    }
    for (let tries = 0; tries < MAX_TRIES && waiting.session !== session; tries++) {
      const [row] = await session.query(START_WAITING, { id: waiting.id.waiters });
      if (row?.['locked'] === 't') waiting.session = session;
    }
    if (waiting.wakeCallbacks.size === 0) return this.#stopWaiting(waiting);
    // The key may have been released before other sessions could see that this process waits.
    for (const wake of [...waiting.wakeCallbacks]) wake(false);
  }

  #unsubscribe(waiting: WaitingKey, wake: Wake): void {
    if (!waiting.wakeCallbacks.delete(wake) || waiting.wakeCallbacks.size > 0) return;
    this.#waiting.delete(waiting.id.lock);
    this.#stopWaiting(waiting);
  }

  #stopWaiting({ id, session }: WaitingKey): void {
    session?.query(STOP_WAITING, { id: id.waiters }).catch(() => undefined); // a lost session waits no more
  }
}
