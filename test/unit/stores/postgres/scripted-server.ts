import { EventEmitter } from 'node:events';
import { toPostgresSettings, type PostgresOptions } from '../../../../lib/stores/postgres/postgres.options.js';
import { PostgresStore } from '../../../../lib/stores/postgres/postgres.store.js';
import type { PgClient, PgQuery, PgResult, Row } from '../../../../lib/stores/postgres/session/pg-client.js';
import { TransactionStore } from '../../../../lib/stores/postgres/transaction.store.js';
import { ManualRuntime } from '../../../../lib/testing/manual-runtime.js';
import { onTestFinished } from '../../../support/on-test-finished.js';

export const TTL_MS = 1000;
/** Longer than `sessionTimeout`, so the store has to raise the idle limit of its session. */
export const LONG_TTL_MS = 600_000;
export const HEARTBEAT_MS = 10_000;
export const TIMEOUT_MS = 20_000;
/** Enough time for a store to replace a lost session. */
export const RECONNECT_MS = 500;

/** The statement may or may not have had its effect. */
export const CANCELED = serverError('57014');
/** The statement has had no effect. */
export const LOCK_TIMEOUT = serverError('55P03');

export function serverError(code: string): Error {
  return Object.assign(new Error(`error ${code}`), { code });
}

type Reply = readonly Row[] | Error;
type Responder = (client: ScriptedClient) => Reply | Promise<Reply>;

const GRANT = [{ token: '7', permitted: 't', marked: 't' }];
const ownPid: Responder = ({ pid }) => [{ pid }];

/** What the server answers unless a test says otherwise, by the name or the label of the statement. */
const REPLIES = {
  begin_with_lock: ({ pid }) => [{ locked: 't', pid }],
  commit_with_lock: ownPid,
  lock_acquire: GRANT,
  lock_acquire_in_state: GRANT,
  lock_acquire_shared: GRANT,
  lock_acquire_unless_marked: [{ token: '7', marks: '[]', is_settled: 't' }],
  lock_mark_postgres_only: [{ marked: 't' }],
  lock_migrate: GRANT,
  lock_pass_on: GRANT,
  lock_ping: ownPid,
  lock_release: [{ released: 't' }],
  lock_release_counting: [{ released: 't' }],
  lock_release_keeping: [{ released: 't' }],
  lock_release_marking: [{ released: 't', is_owner: 't' }],
  lock_release_shared: [{ released: 't' }],
  lock_start_waiting: [{ locked: 't' }],
  find_risks: [{}],
  read_pid: ownPid,
  write_token: GRANT,
} satisfies Record<string, Reply | Responder>;

// prettier-ignore
const WITHOUT_ROWS = [
  'read_product', 'pin', 'server_info', 'check_locks', 'configure', 'create_tables', 'read_settings',
  'find_blocked_commits', 'find_promotion', 'find_read_only', 'lock_find_obstacle', 'count_locks',
  'set_idle_limit', 'set_limits', 'commit_a_write', 'commit_a_message', 'keep',
  'commit', 'rollback_to_held', 'rollback_and_unlock',
  'listen_for_releases', 'listen_for_force_releases', 'listen_for_state_changes',
  'lock_undo', 'lock_undo_shared', 'lock_stop_waiting', 'lock_announce_writer', 'lock_stop_announcing',
  'lock_end_lock', 'lock_end_readers', 'lock_notify_holder', 'lock_find_ended',
  'lock_inspect', 'lock_is_done', 'lock_mark_done', 'lock_unmark_postgres_only',
  'become_cleaner', 'lock_delete_old_rows', 'lock_delete_forgotten_work', 'delete_expired_logs',
] as const;

export type StatementName = keyof typeof REPLIES | (typeof WITHOUT_ROWS)[number];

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
 * runs no SQL: by default, it grants and confirms everything. A statement that it doesn't know fails the test.
 */
export class ScriptedServer {
  readonly runtime = new ManualRuntime(Date.UTC(2030, 0));
  readonly connections: ScriptedClient[] = [];
  readonly log: string[] = [];
  isDown = false;
  readonly #received: PgQuery[] = [];
  /** The first one that matches answers. */
  readonly #rules: { readonly statement: StatementName; readonly respond: Responder; readonly isOnce?: true }[] = [];
  #lastPid = 0;

  constructor() {
    for (const statement of WITHOUT_ROWS) this.always(statement, []);
    for (const [statement, reply] of Object.entries(REPLIES)) this.always(statement as StatementName, reply);
  }

  /** The connection that was opened last. */
  get connection(): ScriptedClient {
    return this.connections.at(-1)!;
  }

  get lastStatement(): string | undefined {
    return this.#received.at(-1)?.label;
  }

  readonly createClient = (): PgClient => new ScriptedClient(this, ++this.#lastPid) as unknown as PgClient;

  openStore(): Promise<PostgresStore> {
    return this.#open(PostgresStore, {});
  }

  openTransactionStore(options: Partial<PostgresOptions> = {}): Promise<TransactionStore> {
    return this.#open(TransactionStore, { mode: 'transaction', ...options });
  }

  always(statement: StatementName, reply: Reply | Responder): void {
    this.#rules.unshift({ statement, respond: typeof reply === 'function' ? reply : () => reply });
  }

  once(statement: StatementName, reply: Reply | Responder): void {
    this.#rules.unshift({ statement, respond: typeof reply === 'function' ? reply : () => reply, isOnce: true });
  }

  /** Leaves the next such statement unanswered. Returns the function that answers it. */
  delay(statement: StatementName): (reply: Reply) => void {
    let answer!: (reply: Reply) => void;
    const reply = new Promise<Reply>((resolve) => (answer = resolve));
    this.once(statement, () => reply);
    return answer;
  }

  /** Returns the values of each such statement that has arrived. */
  received(statement: StatementName): (readonly unknown[] | undefined)[] {
    return this.#received.filter((query) => matches(query, statement)).map(({ values }) => values);
  }

  /** Returns the text of each such statement that has arrived, for values that are a part of it. */
  textsOf(statement: StatementName): string[] {
    return this.#received.filter((query) => matches(query, statement)).map(({ text }) => text);
  }

  receive(query: PgQuery, client: ScriptedClient): Reply | Promise<Reply> {
    this.#received.push(query);
    const rule = this.#rules.find(({ statement }) => matches(query, statement));
    if (!rule) {
      const error = new Error(`ScriptedServer doesn't know the statement ${query.label ?? query.text}`);
      // The store catches the errors of many statements.
      onTestFinished(() => Promise.reject(error));
      return error;
    }
    if (rule.isOnce) this.#rules.splice(this.#rules.indexOf(rule), 1);
    return rule.respond(client);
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

function matches({ label }: PgQuery, statement: StatementName): boolean {
  return label === statement || label === `${statement}_many`;
}
