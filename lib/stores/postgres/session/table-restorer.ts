import type { Clock } from '../../../common/runtime.js';
import { createMissingTables } from './session-setup.js';
import type { Session } from './session.js';

const UNDEFINED_TABLE = '42P01';
/** After a failure, such as a missing privilege, each further statement would otherwise open a connection. */
const PAUSE_MS = 10_000;
const CLOSE_LIMIT_MS = 500;

/** Creates the tables of a running store again, after a schema tool has dropped them. */
export class TableRestorer {
  /** The current or the last attempt. It resolves with whether the tables exist. */
  #attempt: Promise<boolean> | undefined;
  /** Its own connection, because renewals must not wait while it waits for the schema tool. */
  #session: Session | undefined;
  #pausedUntil = 0;

  constructor(
    private readonly newSession: () => Session,
    private readonly store: { readonly name: string; readonly namespace: string | undefined },
    private readonly clock: Clock,
    private readonly log: (message: string) => void,
  ) {}

  /** Runs `callback` once more if it fails while the tables are missing. */
  async retryAfterRestore<T>(callback: () => Promise<T>): Promise<T> {
    const ended = this.#session ? undefined : this.#attempt;
    try {
      return await callback();
    } catch (error) {
      if (this.#attempt === ended || !(await this.#attempt)) throw error;
      return callback();
    }
  }

  /** Must get the error of each statement. */
  onError(error: Error & { readonly code?: string }): void {
    if (error.code !== UNDEFINED_TABLE || this.#session || this.clock.monotonic() < this.#pausedUntil) return;
    this.#attempt = this.#restore((this.#session = this.newSession()));
  }

  close(reason: Error): void {
    this.#pausedUntil = Number.POSITIVE_INFINITY;
    this.#session?.abort(reason);
  }

  async #restore(session: Session): Promise<boolean> {
    const { name, namespace } = this.store;
    try {
      await session.connect();
      await createMissingTables(session, name, namespace);
      this.log(
        `${name}: tables of the locks were dropped, and are created again, without their marks of completed work and the history of jobs. ` +
          'If a schema tool has dropped them, exclude them from it (see docs/database-libraries.md).',
      );
      return true;
    } catch {
      // The caller gets the error of its own statement, which names the table.
      this.#pausedUntil = Math.max(this.#pausedUntil, this.clock.monotonic() + PAUSE_MS);
      return false;
    } finally {
      await session.close(new Error('the tables are created'), CLOSE_LIMIT_MS);
      this.#session = undefined;
    }
  }
}
