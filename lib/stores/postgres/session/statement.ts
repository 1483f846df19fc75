import type { SqlNames } from '../sql/schema.js';

/** The types of parameters in SQL, and the values that they take. */
interface ValueTypes {
  /** The id of a lock is text, because a number can't hold its 64 bits. */
  readonly bigint: string | number;
  readonly 'bigint[]': readonly string[];
  readonly boolean: boolean;
  readonly bytea: Buffer;
  readonly float8: number;
  readonly int: number;
  readonly 'int or null': number | undefined;
  readonly json: string;
  readonly text: string;
  readonly 'text or null': string | undefined;
  readonly 'text[]': readonly string[];
}

/** The names and types of the parameters of a statement, in the order of $1, $2 and so on. */
export type ParameterTypes = Readonly<Record<string, keyof ValueTypes>>;
export type NoParameters = Readonly<Record<string, never>>;

/** The values of one call. They have names, so that two of the same type can't change places. */
export type Values<P extends ParameterTypes = ParameterTypes> = { readonly [Name in keyof P]: ValueTypes[P[Name]] };

/** The text of a query. One with a name is prepared once per connection. */
export interface Sql {
  readonly name?: string | undefined;
  /** Lets tests select a statement that must not be prepared. It is not sent to the server. */
  readonly label?: string | undefined;
  /** A function if the text contains names that depend on the namespace. */
  readonly text: string | ((names: SqlNames) => string);
}

interface Traits {
  /**
   * - `urgent`: renewals depend on it. It is sent first, because each other statement may wait for a locked table.
   * - `low`: no held lock depends on it. It is sent last, or refused if it would wait for longer than `timeoutMs`.
   * - `background`: it completes work that has begun, so it is sent last too, but is never refused.
   */
  readonly priority?: 'urgent' | 'low' | 'background';
  /** Whether it takes or frees an entry in the lock table of the server. It has taken one if it returns `token` or `locked`. */
  readonly lockTable?: 'takes' | 'frees';
}

/**
 * A statement whose number doesn't grow with the calls of the application: a session sends it once, or one at a time,
 * as for its setup, its heartbeat and its reports. Each one needs a round trip.
 */
export interface SessionStatement<P extends ParameterTypes = NoParameters> extends Sql, Traits {
  readonly scope: 'session';
  readonly parameters?: P;
  /** Instead of `parameters`: the values of a query that was put together outside of the session. */
  readonly boundValues?: readonly unknown[];
}

interface Sharing<P extends ParameterTypes> {
  /** Whether one query may have several calls for the same key. Otherwise they take one query each. */
  readonly repeatsKey?: true;
  /** Returns the values of one call that replaces two successive calls for a key, or undefined if there is none. */
  merge?(first: Values<P>, second: Values<P>): Values<P> | undefined;
}

interface SharedStatement<P extends ParameterTypes> extends Sql, Traits, Sharing<P> {
  readonly scope: 'call';
  readonly parameters?: P;
  /** Calls of the same priority that have the same key keep their order, also those of different statements. */
  readonly keyOf: (values: Values) => string;
}

export interface BatchedStatement<P extends ParameterTypes = ParameterTypes> extends SharedStatement<P> {
  /** The form for many calls. Each parameter is an array, and the column `place` assigns each row to its call. */
  readonly many: Sql;
}

interface MergedStatement<P extends ParameterTypes> extends SharedStatement<P> {
  merge(first: Values<P>, second: Values<P>): Values<P> | undefined;
}

/**
 * A statement that a call, a job or a shutdown can cause. Its waiting calls share a query: through its form for many
 * calls, or because `merge` makes one call of them.
 */
export type CallStatement<P extends ParameterTypes = ParameterTypes> = BatchedStatement<P> | MergedStatement<P>;

export type Statement<P extends ParameterTypes = ParameterTypes> = SessionStatement<P> | CallStatement<P>;

/** The parameter that identifies the lock or the log of a call. */
type KeyParameter = { readonly id: 'bigint' } | { readonly name: 'text' };

interface BatchDefinition<P extends ParameterTypes> extends Traits, Sharing<NoInfer<P>> {
  readonly name: string;
  readonly parameters: P;
  /**
   * `requested` defines a table with that name for a `with` clause. It has a row for each call, with the parameters
   * and `place`, ordered by the key. Each statement locks rows in this order, so that two sessions never deadlock.
   *
   * A batch that has failed because of one call is sent again in parts. A rollback doesn't undo changes of the advisory
   * locks of the session, so the text must make those only `after` its last access to a table.
   */
  readonly text: (requested: string, names: SqlNames) => string;
  /** A faster text for a single call, with the parameters $1, $2 and so on. */
  readonly textForOne?: (names: SqlNames) => string;
}

/** Returns a statement whose forms for one call and for many calls come from the same text. */
export function batched<P extends ParameterTypes & KeyParameter>(definition: BatchDefinition<P>): CallStatement<P> {
  const { name, parameters, text, textForOne, ...traits } = definition;
  const key = 'id' in parameters ? 'id' : 'name';
  const columns = Object.entries(parameters).map(([column, type]): Column => [column, type.replace(' or null', '')]);
  return {
    ...traits,
    scope: 'call',
    name,
    parameters,
    text: textForOne ?? ((names): string => text(oneRequest(columns), names)),
    many: { name: `${name}_many`, text: (names) => text(manyRequests(columns, key), names) },
    keyOf: (values) => String(values[key]),
  };
}

/**
 * Returns a statement that reads about the whole server, or a page of a whole table. Several such pages in one query
 * would delay the renewals, so only calls with the same values share it.
 */
export function sharedRead<P extends ParameterTypes = NoParameters>(
  definition: Sql & Traits & { readonly name: string; readonly parameters?: P },
): CallStatement<P> {
  return {
    ...definition,
    scope: 'call',
    keyOf: (values) => definition.name + JSON.stringify(values),
    merge: (first) => first,
  };
}

/** Returns a `SessionStatement` whose type follows from its parameters. */
export function sessionStatement<P extends ParameterTypes = NoParameters>(
  definition: Sql & Traits & { readonly parameters?: P },
): SessionStatement<P> {
  return { ...definition, scope: 'session' };
}

/** The `merge` of a read. */
export function ifSameValues<V extends Values>(first: V, second: V): V | undefined {
  return Object.keys(first).every((name) => first[name] === second[name]) ? first : undefined;
}

/** A condition that is always true. The server completes this part of a `with` clause before it evaluates a row. */
export function after(part: string): string {
  return `(select count(*) from ${part}) >= 0`;
}

type Column = readonly [name: string, type: string];

function oneRequest(columns: readonly Column[]): string {
  const values = columns.map(([name, type], index) => `$${index + 1}::${type} as ${name}`);
  return `requested as not materialized (select ${values.join(', ')}, 1 as place)`;
}

function manyRequests(columns: readonly Column[], key: string): string {
  // The arrays in an array must have the same length, so each one is sent as its text.
  const arrays = columns.map(([, type], index) => `$${index + 1}::${type === 'text[]' ? 'text' : type}[]`);
  const values = columns.map(([name, type]) => `${name}::${type}`);
  return `requested as materialized (
  select ${values.join(', ')}, place
  from unnest(${arrays.join(', ')}) with ordinality as given (${columns.map(([name]) => name).join(', ')}, place)
  order by ${key}, place
)`;
}
