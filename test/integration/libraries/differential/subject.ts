import type { Load } from '../application.js';
import type { Library } from '../sql-libraries.js';

export type Server = 'postgres' | 'mysql' | 'mongodb';
export type Work = (tx: any) => unknown;

/** An open library. */
export interface Client extends Pick<Library, 'root' | 'query' | 'close'> {
  /** Runs the work in the library's own transaction. */
  own(work: Work, options?: any, db?: any): Promise<unknown>;
  /** Runs the work in a savepoint. */
  nest(tx: any, work: Work): Promise<unknown>;
  /** The library's spelling of that isolation level. */
  readonly serializable: string;
}

/** What a program gets. `transaction` is the library's own one in the first run, and the guarded one in the second. */
export interface Context<C extends Client = Client> {
  readonly client: C;
  readonly server: Server;
  transaction(work: Work, options?: object, db?: unknown): Promise<any>;
  /** Leaves the rows that were read until now out of the comparison. */
  restartCount(): Promise<void>;
}

export type Program<C extends Client = Client> = (context: Context<C>) => Promise<unknown>;

/** A library, with programs in the style of its own guide. A name that ends with a server in brackets runs only there. */
export interface Subject<C extends Client = any> {
  readonly servers: readonly Server[];
  open(load: Load, server: any, url: string): Promise<C>;
  readonly programs: Readonly<Record<string, Program<C>>>;
}

export const FAILURE = new RangeError('out of stock');

/** Returns the rows in any result of a raw query. */
export function rowsOf(result: any): any[] {
  const rows = result.rows ?? result;
  return Array.isArray(rows[0]) ? rows[0] : [...rows];
}
