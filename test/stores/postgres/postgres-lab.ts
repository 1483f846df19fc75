import { expect } from '@jest/globals';
import { randomUUID } from 'node:crypto';
import pg from 'pg';
import { systemRuntime } from '../../../lib/common/runtime.js';
import type { PostgresOptions } from '../../../lib/stores/postgres/index.js';
import { PostgresStore } from '../../../lib/stores/postgres/postgres.store.js';
import type { PgClient } from '../../../lib/stores/postgres/session/pg-client.js';
import { toPostgresSettings } from '../../../lib/stores/postgres/postgres.options.js';
import { IS_ADVISORY } from '../../support/clients/advisory-locks.js';
import { eventually } from '../../support/eventually.js';
import { connectPostgres } from '../../support/locks/connect-stores.js';
import { PostgresServer } from '../../support/servers/postgres-server.js';

const NAME = 'nestjs-fenced-lock';

type StoreOptions = Omit<PostgresOptions, 'connection' | 'mode'>;

/** A Postgres server with the stores of a test, which are closed after the test. */
export class PostgresLab {
  readonly #ends: (() => Promise<unknown>)[] = [];

  private constructor(
    readonly server: PostgresServer,
    readonly admin: pg.Pool,
  ) {}

  static async start(args: string[] = []): Promise<PostgresLab> {
    const server = await PostgresServer.start({ args });
    const admin = new pg.Pool({ connectionString: server.url });
    admin.on('error', () => undefined);
    return new PostgresLab(server, admin);
  }

  async stop(): Promise<void> {
    await this.admin.end();
    await this.server.stop();
  }

  /** Runs `end` after the test. */
  onEnd(end: () => Promise<unknown>): void {
    this.#ends.push(end);
  }

  /** Closes the stores of the test, and expects that no locks are left. */
  async endTest(): Promise<void> {
    for (const end of this.#ends.splice(0).reverse()) await end();
    await eventually(async () => expect(await this.advisoryLocks()).toBe(0));
  }

  /** Opens a store. The default timeouts are long, because most tests are about order, not about time. */
  async open(options: StoreOptions = {}, connection = this.server.url, log: string[] = []): Promise<PostgresStore> {
    const allOptions = { timeout: '20s', sessionTimeout: '60s', ...options, connection };
    const store = await connectPostgres(allOptions, { ttlMs: 1000, log: (message) => void log.push(message) });
    this.onEnd(() => store.close());
    return store;
  }

  /** Like `open`, and also returns the clients of the store. The first one is created only for the name of the server. */
  async openWatched(options: StoreOptions = {}, connection = this.server.url): Promise<[PostgresStore, pg.Client[]]> {
    const clients: pg.Client[] = [];
    const create = (): PgClient => {
      const client = new pg.Client({
        connectionString: connection,
        application_name: NAME,
        types: { getTypeParser: () => String } as never,
      });
      clients.push(client);
      return client as unknown as PgClient;
    };
    const settings = toPostgresSettings({ timeout: '20s', sessionTimeout: '60s', ...options, connection });
    const store = new PostgresStore(create, settings, { ttlMs: 1000, log: () => undefined }, systemRuntime);
    this.onEnd(() => store.close());
    await store.open();
    return [store, clients];
  }

  async rows(sql: string, values: unknown[] = []): Promise<any[]> {
    return (await this.admin.query(sql, values)).rows;
  }

  async advisoryLocks(): Promise<number> {
    const [row] = await this.rows(`select count(*)::int as locks from pg_locks where ${IS_ADVISORY}`);
    return row.locks;
  }

  /** Returns a function that returns what the server has logged since this call. */
  async logFromNow(): Promise<() => string> {
    const mark = `mark ${randomUUID()}`;
    await this.rows(`select '${mark}'`);
    await eventually(() => expect(this.server.log).toContain(mark));
    return () => this.server.log.slice(this.server.log.indexOf(mark));
  }

  /** Terminates the sessions of all stores. */
  async terminate(): Promise<void> {
    await this.rows('select pg_terminate_backend(pid) from pg_stat_activity where application_name = $1', [NAME]);
  }
}
