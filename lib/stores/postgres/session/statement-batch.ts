import { isLockTimeout, type Row } from './pg-client.js';
import type { BatchedStatement, Sql, Statement, Values } from './statement.js';

/** The timeout of the batch, that of the call whose row is locked, and one that shows that further rows are locked. */
const MAX_LOCK_TIMEOUTS = 3;
/** Each conflict means that another session has written the row, so a few repetitions are enough. */
const MAX_CONFLICTS = 10;

/** One use of a statement. Times are on the monotonic clock. */
export interface Call {
  readonly statement: Statement;
  readonly values: Values;
  readonly queuedAt: number;
  /** After this time, the call is not sent any more. */
  readonly neededUntil: number;
  /** How long the answer may take, if that differs from the timeout of the session. */
  readonly limitMs?: number | undefined;
  readonly resolve: (rows: readonly Row[]) => void;
  readonly reject: (reason: Error) => void;
}

/** Calls of one statement that are sent together. It takes several queries if one call must not fail the others. */
export class StatementBatch {
  readonly statement: Statement;
  readonly queuedAt: number;
  readonly limitMs: number | undefined;
  /** The calls without an answer. Each part is one query, and the first one is sent next. */
  #parts: (readonly Call[])[];
  #lockTimeouts = 0;
  #conflicts = 0;

  constructor(calls: readonly Call[]) {
    const { statement, queuedAt, limitMs } = calls[0]!;
    this.statement = statement;
    this.queuedAt = queuedAt;
    this.limitMs = limitMs;
    this.#parts = [calls];
  }

  /** The number of calls in the next query. 0 when all have their answer. */
  get size(): number {
    return this.#parts[0]?.length ?? 0;
  }

  get nextQuery(): { readonly sql: Sql; readonly values: readonly unknown[] } {
    const { statement } = this;
    if (statement.scope === 'session' && statement.boundValues)
      return { sql: statement, values: statement.boundValues };
    const calls = this.#parts[0]!;
    const { values } = calls[0]!;
    const names = Object.keys(statement.parameters ?? {});
    if (calls.length === 1 || !hasFormForMany(statement))
      return { sql: statement, values: names.map((name) => values[name]) };
    const columns = names.map((name) => calls.map((call) => toElement(call.values[name])));
    return { sql: statement.many, values: columns };
  }

  /** Removes and returns the calls that are no longer needed. */
  removeExpired(now: number): readonly Call[] {
    const isNeeded = ({ neededUntil }: Call): boolean => now < neededUntil;
    if (this.#parts.every((calls) => calls.every(isNeeded))) return [];
    const expired = this.#parts.flat().filter((call) => !isNeeded(call));
    this.#parts = this.#parts.map((calls) => calls.filter(isNeeded)).filter((calls) => calls.length > 0);
    return expired;
  }

  /** Leaves all but the first calls to a later query. */
  limitTo(count: number): void {
    const calls = this.#parts[0]!;
    if (count < calls.length) this.#parts.splice(0, 1, calls.slice(0, count), calls.slice(count));
  }

  /** Gives each call of the query its rows. */
  answered(rows: readonly Row[]): void {
    const calls = this.#parts.shift()!;
    if (calls.length === 1) return calls[0]!.resolve(rows);
    const rowsOfCalls = calls.map((): Row[] => []);
    for (const row of rows) rowsOfCalls[Number(row['place']) - 1]?.push(row);
    calls.forEach(({ resolve }, index) => resolve(rowsOfCalls[index]!));
  }

  /** Rejects the calls of the query, repeats them after a conflict, or divides them if one may have caused the error. */
  failed(error: Error): void {
    if (this.size === 1 && isConflict(error) && ++this.#conflicts < MAX_CONFLICTS) return;
    if (this.size > 1 && (isCausedByValues(error) || isConflict(error))) return this.limitTo(Math.ceil(this.size / 2));
    if (isLockTimeout(error) && ++this.#lockTimeouts === MAX_LOCK_TIMEOUTS) return this.reject(error);
    const calls = this.#parts.shift()!;
    // Each half with the locked row would take another timeout, so the calls are sent one by one.
    if (calls.length > 1 && isRowLockTimeout(error)) this.#parts.unshift(...calls.map((call) => [call]));
    else for (const { reject } of calls) reject(error);
  }

  reject(reason: Error): void {
    for (const { reject } of this.#parts.splice(0).flat()) reject(reason);
  }
}

export function hasFormForMany(statement: Statement): statement is BatchedStatement {
  return 'many' in statement;
}

/** Whether a statement has failed before it could change the advisory locks of its session. */
export function hadNoEffect(error: unknown): boolean {
  return isLockTimeout(error) || isCausedByValues(error as Error);
}

/**
 * A value that the database can't store, such as a character that its encoding lacks. Or a deadlock, which needs a
 * session that locks the rows in another order, such as that of an operator.
 */
function isCausedByValues({ code = '', constraint }: Error & { code?: string; constraint?: string }): boolean {
  return code.startsWith('22') || code === '40P01' || constraint !== undefined;
}

/** A concurrent write to a row. In transaction mode, a statement outside of a lock has the default isolation level. */
function isConflict({ code }: Error & { readonly code?: string }): boolean {
  return code === '40001';
}

/** The server names the position of the row for which it has waited, such as `(0,1)`. A table has none. */
function isRowLockTimeout(error: Error & { readonly where?: string }): boolean {
  return isLockTimeout(error) && /\(\d+, ?\d+\)/.test(error.where ?? '');
}

function toElement(value: unknown): unknown {
  if (!Array.isArray(value)) return value;
  return `{${value.map((text: string) => `"${text.replace(/["\\]/g, '\\$&')}"`).join()}}`;
}
