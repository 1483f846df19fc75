import type { Clock } from '../../../common/runtime.js';
import { NotSentError, rowsOf, type PgClient, type Row } from './pg-client.js';

/** The statement was not sent, because its lock would take space that the queries of all clients need. */
export class LockTableFullError extends NotSentError {}

/**
 * The limit for advisory locks, relative to the configured size of the lock table. The table grows into spare shared
 * memory: versions 15 and 18 were full at 1.54 to 2.36 times that size. Later versions may not allow that.
 */
const usablePart = (version: number): number => (version < 190_000 ? 1.3 : 0.75);
/** The locks that a session may add without a count. They fit above the limit. */
const UNCOUNTED_LOCKS = 16;
const COUNT_VALID_MS = 1000;
/** Counting briefly blocks the lock table, so refused attempts share a count. */
const REFUSAL_VALID_MS = 100;

const COUNT_LOCKS = `
select (select count(*) from pg_locks where locktype = 'advisory') as used,
  current_setting('max_locks_per_transaction') as per_process, current_setting('server_version_num') as version,
  current_setting('max_connections')::int + current_setting('max_prepared_transactions')::int
    + current_setting('max_worker_processes')::int + current_setting('max_wal_senders')::int
    + current_setting('autovacuum_max_workers')::int as processes`;

/**
 * Keeps advisory locks from filling the lock table of the server, after which no client could connect or query.
 *
 * A count for each lock would be too slow. So after a count, the session may add its share of the free space, which
 * fits even if all other sessions do the same.
 */
export class LockBudget {
  #share = UNCOUNTED_LOCKS;
  /** How many locks the session may add before the next count. */
  #credit = UNCOUNTED_LOCKS;
  #countedAt = Number.NEGATIVE_INFINITY;
  #refusal: LockTableFullError | undefined;

  constructor(
    private readonly client: PgClient,
    private readonly clock: Clock,
    private readonly onCounted?: () => unknown,
  ) {}

  /**
   * Sends a statement that may take `wanted` locks. No other query may run meanwhile.
   * @param send gets how many of them it may take, at least one
   * @throws LockTableFullError
   */
  async take(wanted: number, send: (allowed: number) => Promise<readonly Row[]>): Promise<readonly Row[]> {
    const ageMs = this.clock.monotonic() - this.#countedAt;
    if (ageMs > COUNT_VALID_MS) this.#credit = Math.min(this.#credit, UNCOUNTED_LOCKS);
    if (this.#credit < wanted) {
      if (!this.#refusal || ageMs > REFUSAL_VALID_MS) await this.#count();
      if (this.#refusal) throw this.#refusal;
    }
    const rows = await send(Math.min(wanted, this.#credit));
    for (const row of rows) if (row['token'] || row['locked'] === 't') this.#credit--;
    return rows;
  }

  released(): void {
    this.#credit = Math.min(this.#credit + 1, this.#share);
    this.#refusal = undefined;
  }

  async #count(): Promise<void> {
    // Locks also work for a role that may not read `pg_locks`. After other errors, the next statement fails, too.
    const [row] = await this.client.query({ label: 'count_locks', text: COUNT_LOCKS }).then(rowsOf, () => []);
    this.onCounted?.();
    this.#countedAt = this.clock.monotonic();
    this.#refusal = undefined;
    if (!row) return void (this.#credit = this.#share = Number.POSITIVE_INFINITY);
    const [used, processes] = [Number(row['used']), Number(row['processes'])];
    const size = Number(row['per_process']) * processes;
    const free = Math.floor(size * usablePart(Number(row['version']))) - used;
    this.#share = UNCOUNTED_LOCKS + Math.max(0, Math.floor(free / processes));
    this.#credit = Math.max(0, Math.min(free, this.#share));
    if (free > 0) return;
    this.#refusal = new LockTableFullError(
      `advisory locks take ${used} entries in the lock table of the server, and queries need the rest`,
    );
  }
}
