import { AsyncLocalStorage } from 'node:async_hooks';
import { LockBusyError, LockDoneError, LockUnavailableError } from '../common/errors.js';
import type { KeyedListeners } from '../stores/support/keyed-listeners.js';
import type { Keys } from './acquiring/acquirer.js';
import { waitsByDefault } from './acquiring/default-wait.js';
import type { HeldLock } from './holding/held-lock.js';
import type { Lock } from './lock.js';
import type { LockSettings } from './lock.options.js';

/** The key of a holder that has crashed is free after one ttl, and the next holder then needs time for the work. */
const TTLS_OF_THE_WAIT = 2;
/** The calls of one key can want different results. If each result made all of them look, the reads would be quadratic. */
const MOST_LOOKS_WHILE_WAITING = 3;

type Work<T> = (lock: Lock) => Promise<T> | T;

/** Gives a call with `reuse` its default `wait`. Other settings are returned as they are. */
export function withWaitOfReuse(settings: LockSettings): LockSettings {
  if (!settings.reuse || settings.hasWait || waitsByDefault(settings)) return settings;
  return { ...settings, waitMs: TTLS_OF_THE_WAIT * settings.ttlMs };
}

/**
 * One call with the option `reuse`. It looks for its result before it asks for the key, and again under the lock. It also
 * looks while it waits, whenever another call of this process has had a result under the same keys. Calls never pass a
 * result to each other, because each may want another one, or have other rights.
 */
export class Reuse {
  /** `reuse` can depend on the async context of its caller, such as a tenant. */
  readonly #inCallerContext = AsyncLocalStorage.snapshot();
  readonly #name: string;
  /** Set when a look outside of the lock has found a result or has thrown, or one under the lock has found a result. */
  #outcome: { readonly result: unknown } | { readonly error: unknown } | undefined;
  /** Never rejects. Looks don't overlap, because they may share a connection or a transaction. */
  #openLook: Promise<void> | undefined;
  #looksWhileWaiting = 0;
  #stopListening: (() => void) | undefined;

  /** @param waitingCalls the calls with `reuse` that wait in this process, by their keys */
  constructor(
    private readonly waitingCalls: KeyedListeners,
    private readonly keys: Keys,
    private readonly settings: LockSettings,
  ) {
    this.#name = keys.join('\n');
  }

  /** @param withLock runs its argument under the lock, and passes this object to the request for the keys */
  async run<T>(work: Work<T>, withLock: (work: Work<T | undefined>) => Promise<T | undefined>): Promise<T | undefined> {
    this.settings.signal?.throwIfAborted();
    const existing = await this.#read();
    if (isResult(existing)) return existing as T;
    try {
      const result = await withLock((lock) => this.#workUnlessFound(lock, work));
      if (!this.#outcome) return result;
    } catch (error) {
      // A result that exists doesn't depend on the lock, so it is also returned if that was lost.
      if (!this.#outcome) throw error;
    }
    if ('error' in this.#outcome) throw this.#outcome.error;
    return this.#outcome.result as T;
  }

  /**
   * Must be called when the call has to wait for a key.
   * @param stopWaiting ends that wait
   */
  waitBegan(stopWaiting: (reason: unknown) => void): void {
    this.#stopListening ??= this.waitingCalls.add(this.#name, () => {
      if (this.#openLook || this.#outcome || ++this.#looksWhileWaiting > MOST_LOOKS_WHILE_WAITING) return;
      void this.#look().then(() => this.#outcome && stopWaiting(this.#toSkip()));
    });
  }

  /** Passes on the outcome of a request for the keys. A wait that ends without them is no refusal if the result exists. */
  async follow(request: Promise<HeldLock>): Promise<HeldLock> {
    try {
      return await request;
    } catch (error) {
      const isRefusal = error instanceof LockBusyError || error instanceof LockUnavailableError;
      if (!isRefusal || !this.#stopListening) throw error;
      await this.#openLook;
      // The holder may have saved the result, and then have crashed or lost the store.
      if (!this.#outcome) await (this.#openLook ?? this.#look());
      throw this.#outcome ? this.#toSkip() : error;
    } finally {
      this.#stopListening?.();
      this.#stopListening = undefined;
    }
  }

  async #workUnlessFound<T>(lock: Lock, work: Work<T>): Promise<T | undefined> {
    await this.#openLook;
    if (!this.#outcome) {
      // In the scope of the lock, so that a read from an old snapshot is refused as in the work itself.
      const result = await this.#read();
      if (isResult(result)) this.#outcome = { result };
    }
    // Other code has run since the lease was checked.
    if (!this.#outcome) lock.assertHeld();
    const result = this.#outcome ? undefined : await work(lock);
    this.waitingCalls.notify(this.#name);
    return result;
  }

  #look(): Promise<void> {
    const look = async (): Promise<void> => {
      try {
        const result = await Promise.try(() => this.#inCallerContext(() => this.#read()));
        if (isResult(result)) this.#outcome = { result };
      } catch (error) {
        this.#outcome = { error };
      }
      this.#openLook = undefined;
    };
    return (this.#openLook = look());
  }

  #read(): unknown {
    const { reuse } = this.settings;
    return reuse!();
  }

  /** Like work that is done, this ends a call without an event. `run` replaces it by the outcome. */
  #toSkip(): LockDoneError {
    return new LockDoneError(this.keys[0], 'reuse');
  }
}

export function isResult(value: unknown): boolean {
  return value !== undefined && value !== null;
}
