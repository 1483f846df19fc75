import { isPromise } from 'node:util/types';
import { hasCode, hasMessage, IN_FAILED_TRANSACTION } from '../database-errors.js';
import type { SqlDialect } from '../sql-session.js';

/** Methods of an object that take a statement. Methods that the object lacks are skipped. */
export type StatementMethods = readonly [target: any, ...names: string[]];

/** Where a library sends the statements of one transaction. */
export interface Outlets {
  readonly statements: readonly StatementMethods[];
  /** Which argument is the statement. Default 0. */
  readonly position?: number;
  /** Whether a function as the last argument gets the error of the statement. */
  readonly takesCallbacks?: boolean;
  /** Returns false for a statement of the library itself, if the library can't cope with its failure. */
  readonly isFromCallback?: (statement: any) => boolean;
  /** Methods that end the transaction, and after which the library would send statements outside of it. */
  readonly endings?: StatementMethods;
}

const UNKNOWN_COLUMN = 'only_fenced_transaction_may_end_this_transaction';
/** Fails on each database. So the library reports the refusal like any other error: to a callback, a promise or its log. */
const REFUSAL = `SELECT ${UNKNOWN_COLUMN}`;

const LEADING_COMMENTS = /^(?:\s+|--.*|\/\*[^]*?\*\/)/;
const ENDING = /^(?:COMMIT|END|ABORT|ROLLBACK(?![^;]*\bTO\b))\b/i;
/** MySQL commits before these statements, unless they are about a temporary table. */
const IMPLICIT_COMMIT =
  /^(?:BEGIN(?!\s+NOT\b)|START\s+TRANSACTION|ALTER|RENAME|TRUNCATE|LOCK\s+TABLES?|(?:CREATE|DROP)(?!\s+(?:OR\s+REPLACE\s+)?(?:TEMPORARY|PREPARE)\b))\b/i;

/** Looks only at the first words, because a later one could be a part of a text or of a procedure. */
export function endsTransaction(sql: string, dialect: SqlDialect): boolean {
  let start = sql;
  for (let match; (match = LEADING_COMMENTS.exec(start));) start = start.slice(match[0].length);
  return ENDING.test(start) || (dialect === 'mysql' && IMPLICIT_COMMIT.test(start));
}

/**
 * Keeps the work from ending its transaction, because its later statements would be saved without the claim. No
 * database can refuse a `ROLLBACK`, so this happens in the client. Success never depends on it: the guard asks the
 * database whether the transaction is still the same.
 */
export class StatementFilter {
  /** Set once the work has tried to end the transaction. */
  refusal: Error | undefined;
  /** The error of the last failed statement, if the library shows it. PostgreSQL doesn't repeat it for later ones. */
  lastError: unknown;
  readonly #restorers: (() => void)[] = [];

  constructor(
    private readonly dialect: SqlDialect,
    private readonly outlets: Outlets,
  ) {}

  start(): void {
    for (const methods of this.outlets.statements) this.#replace(methods, (send, args) => this.#send(send, args));
    if (this.outlets.endings) this.#replace(this.outlets.endings, () => Promise.reject(this.#refuse()));
  }

  stop(): void {
    for (const restore of this.#restorers.splice(0)) restore();
  }

  hasCaused(error: unknown): boolean {
    if (!this.refusal) return false;
    return error === this.refusal || hasMessage(error, UNKNOWN_COLUMN) || hasCode(error, IN_FAILED_TRANSACTION);
  }

  #refuse(): Error {
    return (this.refusal ??= new Error('Only fencedTransaction may end this transaction.'));
  }

  #send(send: (args: unknown[]) => any, args: any[]): unknown {
    const { position = 0, isFromCallback = () => true } = this.outlets;
    const statement = args[position];
    if (isFromCallback(statement) && endsTransaction(textOf(statement), this.dialect)) {
      this.#refuse();
      args[position] = toRefusal(statement);
    }
    if (this.dialect !== 'postgres') return send(args);

    const callback = args.at(-1);
    if (typeof callback === 'function' && this.outlets.takesCallbacks) {
      args[args.length - 1] = (error: unknown, ...results: unknown[]): unknown => {
        if (error) this.#noteError(error);
        return callback(error, ...results);
      };
    }
    const result = send(args);
    // The query of postgres.js is a promise with further methods, which starts when it is awaited.
    if (!isPromise(result) || 'execute' in result) return result;
    return result.catch((error: unknown) => {
      this.#noteError(error);
      throw error;
    });
  }

  #noteError(error: unknown): void {
    if (!hasCode(error, IN_FAILED_TRANSACTION)) this.lastError = error;
  }

  #replace(
    [target, ...names]: StatementMethods,
    call: (send: (args: unknown[]) => unknown, args: unknown[]) => unknown,
  ): void {
    for (const name of names.filter((each) => typeof target?.[each] === 'function')) {
      const original = target[name];
      const isOwn = Object.hasOwn(target, name);
      let isActive = true;
      // A proxy keeps the properties of the method, such as those of a mock.
      const replacement = new Proxy(original, {
        apply(method, self, args): unknown {
          const send = (actual: unknown[]): unknown => Reflect.apply(method, self, actual);
          return isActive ? call(send, args) : send(args);
        },
      });
      Reflect.set(target, name, replacement);
      this.#restorers.push(() => {
        isActive = false;
        // If the library has returned the connection early, another transaction may have replaced the method again.
        if (target[name] !== replacement) return;
        if (isOwn) Reflect.set(target, name, original);
        else Reflect.deleteProperty(target, name);
      });
    }
  }
}

/** Libraries take a statement as text, as the parts of a template, or in an object. */
function textOf(statement: any): string {
  const text: unknown = Array.isArray(statement) ? statement[0] : (statement?.sql ?? statement?.text ?? statement);
  return typeof text === 'string' ? text : '';
}

function toRefusal(statement: any): unknown {
  if (typeof statement === 'string') return REFUSAL;
  if (Array.isArray(statement.strings ?? statement)) return Object.assign([REFUSAL], { raw: [REFUSAL] });
  return { ...statement, sql: REFUSAL, text: REFUSAL, name: undefined };
}
