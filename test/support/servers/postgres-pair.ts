import pg from 'pg';
import { postgresUrl } from '../../../scripts/postgres-process.mjs';
import { eventually } from '../eventually.js';
import { PostgresServer } from './postgres-server.js';
import { TcpProxy } from '../proxies/tcp-proxy.js';

/** A PostgreSQL primary and its standby, behind one address. */
export class PostgresPair {
  private constructor(
    readonly primary: PostgresServer,
    readonly standby: PostgresServer,
    /** Carries the replication. */
    readonly link: TcpProxy,
    private readonly address: TcpProxy,
  ) {}

  static async start(replication: 'synchronous' | 'asynchronous'): Promise<PostgresPair> {
    const primary = await PostgresServer.start();
    const [link, address] = await Promise.all([TcpProxy.start(primary.port), TcpProxy.start(primary.port)]);
    const pair = new PostgresPair(primary, await primary.startStandby(link.port), link, address);
    if (replication === 'synchronous') await pair.configure('synchronous_standby_names', '*');
    const state = replication === 'synchronous' ? 'sync' : 'async';
    await eventually(async () => {
      const rows = await sql(primary, `select from pg_stat_replication where sync_state = '${state}'`);
      if (rows.length === 0) throw new Error(`The standby is not ${replication} yet`);
    });
    return pair;
  }

  get url(): string {
    return postgresUrl(this.address.port);
  }

  /** Sessions of the primary stay open. */
  async setReadOnly(isReadOnly: boolean): Promise<void> {
    await this.configure('default_transaction_read_only', isReadOnly ? 'on' : 'off');
  }

  /** New connections then lead to the former standby. */
  async promote(): Promise<void> {
    await sql(this.standby, 'select pg_promote()');
    this.address.targetPort = this.standby.port;
  }

  async stop(): Promise<void> {
    await Promise.all([this.address.close(), this.link.close()]);
    // An orderly shutdown can wait for the standby.
    await this.primary.kill();
    await Promise.all([this.primary.stop(), this.standby.stop()]);
  }

  async configure(name: string, value: string): Promise<void> {
    await sql(this.primary, `alter system set ${name} = '${value}'`);
    await sql(this.primary, 'select pg_reload_conf()');
    await eventually(async () => {
      const [row] = await sql(this.primary, `show ${name}`);
      if (row[name] !== value) throw new Error(`${name} is still ${row[name]}`);
    });
  }
}

/** Runs a statement on a connection of its own. */
export async function sql({ url }: { readonly url: string }, text: string): Promise<any[]> {
  const client = new pg.Client(url);
  client.on('error', () => undefined);
  await client.connect();
  return (await client.query(text).finally(() => client.end())).rows;
}
