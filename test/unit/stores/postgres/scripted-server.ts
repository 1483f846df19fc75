import { EventEmitter } from 'node:events';
import { toPostgresSettings, type PostgresOptions } from '../../../../lib/stores/postgres/postgres.options.js';
import { PostgresStore } from '../../../../lib/stores/postgres/postgres.store.js';
import type { PgClient, PgQuery, PgResult, Row } from '../../../../lib/stores/postgres/session/pg-client.js';
import { TransactionStore } from '../../../../lib/stores/postgres/transaction.store.js';
import { PROTOCOL_VERSION } from '../../../../lib/stores/support/protocol-version.js';
import { ManualRuntime } from '../../../../lib/testing/manual-runtime.js';
import { onTestFinished } from '../../../support/on-test-finished.js';

export const TTL_MS = 1000;
/** Longer than `sessionTimeout`, so the store has to raise the idle limit of its session. */
export const LONG_TTL_MS = 600_000;
export const HEARTBEAT_MS = 10_000;
export const TIMEOUT_MS = 20_000;
/** Enough time for a store to replace a lost session. */
export const RECONNECT_MS = 500;

/** Parts of the texts of statements that have no name. */
export const SQL = {
  ping: 'as synchronous',
  backendPid: 'select pg_backend_pid() as pid',
  begin: 'begin isolation level',
  writeToken: 'on conflict (id) do update\n    set token',
  commitWithLock: 'commit and chain',
  isReadOnly: '::boolean) as read_only',
  promotion: 'as last_commit, extract',
};

/** The statement may or may not have had its effect. */
export const CANCELED = serverError('57014');
/** The statement has had no effect. */
export const LOCK_TIMEOUT = serverError('55P03');

export function serverError(code: string): Error {
  return Object.assign(new Error(`error ${code}`), { code });
}

type Reply = readonly Row[] | Error;
type Responder = (client: ScriptedClient) => Reply | Promise<Reply>;

export class ScriptedClient extends EventEmitter {
  readonly host = 'scripted';
  readonly port = 5432;
  isEnded = false;

  constructor(
    private readonly server: ScriptedServer,
    readonly processID: number,
  ) {
    super();
  }

  get pid(): string {
    return String(this.processID);
  }

  async connect(): Promise<void> {
    if (this.server.isDown) throw new Error('connection refused');
    this.server.connections.push(this);
  }

  async query(query: PgQuery): Promise<PgResult> {
    const reply = await this.server.receive(query, this);
    if (reply instanceof Error) throw reply;
    return { rows: reply };
  }

  async end(): Promise<void> {
    this.isEnded = true;
  }
}

/**
 * Stands in for `pg` where a test needs an error or an order of events that a real server gives only by chance. It
 * runs no SQL: by default, it grants and confirms everything. A statement is given by its name or a part of its text.
 */
export class ScriptedServer {
  readonly runtime = new ManualRuntime();
  readonly connections: ScriptedClient[] = [];
  readonly log: string[] = [];
  isDown = false;
  readonly #received: PgQuery[] = [];
  /** The first one that matches answers. */
  readonly #rules: { readonly statement: string; readonly respond: Responder; readonly isOnce?: true }[] = [];
  #lastPid = 0;

  constructor() {
    const tables = { tables: 't', newer_tables: 't', protocol: String(PROTOCOL_VERSION) };
    const grant = { token: '7', permitted: 't', marked: 't' };
    this.always('as newer_tables', [{ version: '170000', ...tables }]);
    for (const statement of [SQL.ping, SQL.backendPid]) this.always(statement, ({ pid }) => [{ pid }]);
    this.always(SQL.begin, ({ pid }) => [{ locked: 't', pid }]);
    for (const statement of [SQL.writeToken, 'lock_acquire_shared']) this.always(statement, [grant]);
    this.always('as released', [{ released: 't' }]);
    this.always('lock_mark_postgres_only', [{ marked: 't' }]);
    this.always('lock_start_waiting', [{ locked: 't' }]);
  }

  /** The connection that was opened last. */
  get connection(): ScriptedClient {
    return this.connections.at(-1)!;
  }

  /** The text of the statement that has arrived last. */
  get lastStatement(): string | undefined {
    return this.#received.at(-1)?.text;
  }

  readonly createClient = (): PgClient => new ScriptedClient(this, ++this.#lastPid) as unknown as PgClient;

  openStore(): Promise<PostgresStore> {
    return this.#open(PostgresStore, {});
  }

  openTransactionStore(options: Partial<PostgresOptions> = {}): Promise<TransactionStore> {
    return this.#open(TransactionStore, { mode: 'transaction', ...options });
  }

  always(statement: string, reply: Reply | Responder): void {
    this.#rules.unshift({ statement, respond: typeof reply === 'function' ? reply : () => reply });
  }

  once(statement: string, reply: Reply | Responder): void {
    this.#rules.unshift({ statement, respond: typeof reply === 'function' ? reply : () => reply, isOnce: true });
  }

  /** Leaves the next such statement unanswered. Returns the function that answers it. */
  delay(statement: string): (reply: Reply) => void {
    let answer!: (reply: Reply) => void;
    const reply = new Promise<Reply>((resolve) => (answer = resolve));
    this.once(statement, () => reply);
    return answer;
  }

  /** Returns the values of each such statement that has arrived. */
  received(statement: string): (readonly unknown[] | undefined)[] {
    return this.#received.filter((query) => matches(query, statement)).map(({ values }) => values);
  }

  receive(query: PgQuery, client: ScriptedClient): Reply | Promise<Reply> {
    this.#received.push(query);
    const rule = this.#rules.find(({ statement }) => matches(query, statement));
    if (rule?.isOnce) this.#rules.splice(this.#rules.indexOf(rule), 1);
    return rule?.respond(client) ?? [];
  }

  /** Resolves when the store has done all that needs no time. */
  settle(): Promise<void> {
    return this.runtime.advance(0);
  }

  /** Returns the result or the error of a call that may wait for the next session. */
  async outcomeOf<T>(call: Promise<T>): Promise<T | Error> {
    const outcome = call.catch((error: Error) => error);
    await this.runtime.advance(RECONNECT_MS);
    return outcome;
  }

  async #open<Store extends PostgresStore | TransactionStore>(
    Store: new (...args: ConstructorParameters<typeof PostgresStore>) => Store,
    options: Partial<PostgresOptions>,
  ): Promise<Store> {
    const times = { heartbeat: HEARTBEAT_MS / 1000, timeout: TIMEOUT_MS / 1000 };
    const settings = toPostgresSettings({ connection: 'postgres://scripted/app', ...times, ...options });
    const context = { ttlMs: TTL_MS, log: (message: string) => void this.log.push(message) };
    const store = new Store(this.createClient, settings, context, this.runtime);
    onTestFinished(() => store.close());
    await store.open();
    await this.settle();
    return store;
  }
}

function matches({ name, text }: PgQuery, statement: string): boolean {
  return name === statement || text.includes(statement);
}
