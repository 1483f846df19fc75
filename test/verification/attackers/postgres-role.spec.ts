import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import pg from 'pg';
import type { PostgresStore } from '../../../lib/stores/postgres/postgres.store.js';
import { lockId } from '../../../lib/stores/postgres/sql/schema.js';
import { connectPostgres } from '../../support/locks/connect-stores.js';
import { codeBlocks } from '../../integration/docs/markdown.js';
import { IS_ADVISORY } from '../../support/clients/advisory-locks.js';
import { ChildProcess } from '../../support/processes/child-process.js';
import { eventually } from '../../support/eventually.js';
import { PostgresServer } from '../../support/servers/postgres-server.js';

const TTL_MS = 60_000;
const CHANNELS = ['distributed_lock_release', 'distributed_lock_force'];
const TABLES = [
  'distributed_lock_fence',
  'distributed_lock_done',
  'distributed_lock_log',
  'distributed_lock_failover',
  'distributed_lock_instance',
];
const DENIED = { code: '42501' };
/** The statements that the page tells administrators to run: the first block for the database, the second for the functions. */
const page = readFileSync(join(import.meta.dirname, '../../../docs/postgres.md'), 'utf8');
const [ONLY_LOCKS_CONNECT, ONLY_LOCKS_LOCK] = codeBlocks(page, 'sql')
  .map(({ code }) => code)
  .filter((code) => code.startsWith('revoke'));

/** The roles and the database have the names of the page. `mallory` can connect, and has no other rights. */
describe('A role that can only connect to the database of the locks', () => {
  let server: PostgresServer;
  let root: pg.Client;
  /** A superuser, in the database of the locks. */
  let admin: pg.Client;
  let mallory: pg.Client;
  let holder: PostgresStore;
  let other: PostgresStore;
  const notifications: { channel: string; payload?: string | undefined }[] = [];
  const ends: (() => Promise<unknown>)[] = [];

  function urlOf(role: string): string {
    return `postgres://${role}@127.0.0.1:${server.port}/app`;
  }

  async function connect(role: string): Promise<pg.Client> {
    const client = new pg.Client(urlOf(role));
    await client.connect();
    ends.push(() => client.end());
    return client;
  }

  async function open(): Promise<PostgresStore> {
    const store = await connectPostgres({ connection: urlOf('locks'), timeout: '20s', sessionTimeout: '60s' });
    ends.push(() => store.close());
    return store;
  }

  /** Sends all earlier notifications and many forged ones. */
  async function forge(owners: readonly string[]): Promise<void> {
    const ids = ['held', 'free', 'kept'].map((key) => lockId(key).lock);
    const payloads = [
      ...notifications.map(({ payload }) => payload ?? ''),
      ...ids.flatMap((id) => [id, `${id} `, ...owners.map((owner) => `${id} ${owner}`)]),
      '',
      'x'.repeat(7999),
    ];
    const list = (texts: readonly string[]): string => texts.map(pg.escapeLiteral).join();
    // The server merges equal notifications of one transaction.
    await mallory.query(`
      do $$
      declare channel text; payload text;
      begin
        for round in 1..100 loop
          foreach channel in array array[${list(CHANNELS)}] loop
            foreach payload in array array[${list(payloads)}] loop
              perform pg_notify(channel, payload);
              commit;
            end loop;
          end loop;
        end loop;
      end $$`);
  }

  beforeAll(async () => {
    server = await PostgresServer.start();
    root = new pg.Client(server.url);
    await root.connect();
    await root.query('create role locks login');
    await root.query('create role mallory login');
  }, 60_000);

  afterAll(async () => {
    await root?.end();
    await server?.stop();
  });

  beforeEach(async () => {
    await root.query('create database app');
    admin = await connect('postgres');
    await admin.query('grant create on schema public to locks');
    mallory = await connect('mallory');
    mallory.on('notification', (notification) => void notifications.push(notification));
    for (const channel of CHANNELS) await mallory.query(`listen ${channel}`);
    [holder, other] = [await open(), await open()];
  });

  afterEach(async () => {
    for (const end of ends.splice(0).reverse()) await end();
    await root.query('drop database app with (force)');
    notifications.length = 0;
  });

  it('cannot end a lock with forged or repeated notifications', async () => {
    let lost = 0;
    const granted = await holder.acquire('held', 'its owner', TTL_MS);
    holder.onLoss('held', 'its owner', () => lost++);
    await holder.acquire('free', 'an earlier owner', TTL_MS);
    await holder.release('free', 'an earlier owner');
    await holder.acquire('kept', 'an earlier owner', TTL_MS);
    await holder.release('kept', 'an earlier owner', TTL_MS);
    await holder.acquire('forced', 'o', TTL_MS);
    expect(await other.forceRelease('forced')).toBe(true);
    await eventually(() => expect(notifications.map(({ channel }) => channel)).toContain('distributed_lock_force'));

    await forge(['its owner', 'an earlier owner']);
    // Notifications arrive in order. So after the effect of this one, all others have been processed.
    await holder.acquire('forced', 'p', TTL_MS);
    expect(await other.forceRelease('forced', 'p')).toBe(true);

    expect(await other.acquire('held', 'second', TTL_MS)).toEqual({ acquired: false });
    expect(await other.acquire('kept', 'second', TTL_MS)).toMatchObject({ acquired: false, released: true });
    expect(await holder.renew('held', 'its owner', TTL_MS)).toBe(true);
    expect(await other.inspect('held')).toMatchObject({
      owner: 'its owner',
      fencingToken: (granted as { fencingToken: number }).fencingToken,
    });
    expect(lost).toBe(0);
    expect(await holder.release('held', 'its owner')).toBe(true);
  });

  it('cannot end a lock of a process that is paused during the notifications', async () => {
    const pod = await ChildProcess.start('test/stores/postgres/fixtures/holder.ts', {
      args: [urlOf('locks'), 'held', String(TTL_MS), '60s'],
    });
    ends.push(() => pod.kill());
    expect(await pod.next()).toEqual({ acquired: true });
    pod.freeze();
    await forge(['holder']);
    pod.thaw();
    pod.send('go on');
    expect(await pod.next()).toEqual({ next: true }); // it has processed all earlier notifications
    expect(await other.acquire('held', 'second', TTL_MS)).toEqual({ acquired: false });
  });

  it('cannot keep the key of a paused process locked by filling its buffers', async () => {
    const pod = await ChildProcess.start('test/stores/postgres/fixtures/holder.ts', {
      args: [urlOf('locks'), 'held', '2000', '2s'],
    });
    ends.push(() => pod.kill());
    expect(await pod.next()).toEqual({ acquired: true });
    pod.freeze();
    await mallory.query(`
      do $$ begin
        for n in 1..4000 loop perform pg_notify('distributed_lock_force', repeat('x', 7999)); commit; end loop;
      end $$`);
    await eventually(async () => expect(await other.acquire('held', 'o', TTL_MS)).toMatchObject({ acquired: true }));
  });

  it('cannot access the tables, and learns only numbers, but no keys, owners or tokens', async () => {
    await holder.acquire('customer:alice', 'its owner', TTL_MS);
    await other.forceRelease('customer:alice');
    await holder.acquire('customer:alice', 'next owner', TTL_MS);
    for (const table of TABLES) {
      for (const sql of [
        `select from ${table}`,
        `delete from ${table}`,
        `truncate ${table}`,
        `drop table ${table}`,
        `do 'begin lock table ${table}; end'`,
      ]) {
        await expect(mallory.query(sql)).rejects.toThrow(/permission denied|must be owner/);
      }
    }
    await expect(
      mallory.query('update distributed_lock_fence set token = 0, kept_until = now()'),
    ).rejects.toMatchObject(DENIED);
    await eventually(() => expect(notifications).not.toEqual([]));
    const { rows: locks } = await mallory.query(`select * from pg_locks where ${IS_ADVISORY}`);
    const { rows: sessions } = await mallory.query(`select * from pg_stat_activity where usename = 'locks'`);
    expect(locks).toHaveLength(1);
    expect(sessions.length).toBeGreaterThan(1);
    const seen = JSON.stringify([notifications.map(({ payload }) => payload), locks, sessions]);
    expect(seen).not.toMatch(/alice|owner/);
    for (const { payload } of notifications) expect(payload).toMatch(/^-?\d+$/);
  });

  it('can neither end the session of a holder nor release its advisory lock', async () => {
    await holder.acquire('held', 'o', TTL_MS);
    const { lock } = lockId('held');
    const { rows } = await mallory.query(`select pid from pg_locks where ${IS_ADVISORY}`);
    await expect(mallory.query('select pg_terminate_backend($1)', [rows[0].pid])).rejects.toMatchObject(DENIED);
    const tried = 'select pg_advisory_unlock($1::bigint) as released, pg_try_advisory_lock($1::bigint) as taken';
    expect((await mallory.query(tried, [lock])).rows).toEqual([{ released: false, taken: false }]);
    expect(await holder.renew('held', 'o', TTL_MS)).toBe(true);
  });

  it('can keep a free key busy with an advisory lock, and the error of a release by force names its session', async () => {
    const taken = 'select pg_advisory_lock($1::bigint), pg_backend_pid() as pid';
    const { rows } = await mallory.query(taken, [lockId('free').lock]);
    expect(await holder.acquire('free', 'o', TTL_MS)).toEqual({ acquired: false });
    // The call waits for the holder until `timeout`. A shorter one than the default would also cut off a slow statement.
    const impatient = await connectPostgres({ connection: urlOf('locks') });
    ends.push(() => impatient.close());
    await expect(impatient.forceRelease('free')).rejects.toThrow(`session ${rows[0].pid} of role mallory`);
  });

  it('cannot take advisory locks after the statements of the page, while the role of the locks works as before', async () => {
    await admin.query(ONLY_LOCKS_LOCK!);
    const { rows: functions } = await admin.query(`
      select oid::regprocedure::text as signature, pronargs from pg_proc
      where proname like 'pg%advisory%' and proname not like '%unlock%'`);
    expect(functions).toHaveLength(16);
    for (const { signature, pronargs } of functions) {
      const call = signature.replace(/\(.*/, pronargs === 1 ? '(1::bigint)' : '(1, 1)');
      await expect(mallory.query(`select ${call}`)).rejects.toMatchObject(DENIED);
    }

    await admin.query(`drop table ${TABLES.join(', ')}`);
    const store = await open(); // creates them
    expect(await store.acquire('key', 'o', TTL_MS)).toMatchObject({ acquired: true });
    expect(await store.shared!.acquire('read', 'o', TTL_MS)).toMatchObject({ acquired: true });
    let woken = 0;
    ends.push(async () => stop());
    const stop = other.onRelease('key', () => woken++);
    await eventually(() => expect(woken).toBe(1));
    expect(await store.release('key', 'o')).toBe(true);
    await eventually(() => expect(woken).toBe(2));
    expect(await other.acquire('key', 'p', TTL_MS)).toMatchObject({ acquired: true });
    expect(await store.forceRelease('key', 'p')).toBe(true);
    const report = {
      instance: 'a',
      leaseMs: 6000,
      ttlMs: TTL_MS,
      highestToken: 0,
      redis: 'down',
      countsForMs: TTL_MS,
      expired: [],
    } as const;
    const { epoch } = await store.sendReport(report);
    await store.changeState(epoch, 'DRAINING', 'Redis is gone');
    expect(await store.migrate(epoch + 1, 'carried', 'o', TTL_MS, 1)).toBe(true);
    await store.confirmDrained(epoch + 1, 'a', 'drained');
    await store.changeState(epoch + 1, 'POSTGRES', 'drained');
    expect(await store.acquireInState('POSTGRES', 'key', 'q', TTL_MS)).toMatchObject({ acquired: true });
  });

  it('gets no right from the advice of the warning about a missing function', async () => {
    await admin.query(`${ONLY_LOCKS_LOCK!}; revoke execute on function pg_advisory_lock_shared(bigint) from locks`);
    const lines: string[] = [];
    const log = (line: string) => void lines.push(line);
    const store = await connectPostgres({ connection: urlOf('locks'), timeout: '20s' }, { ttlMs: TTL_MS, log });
    ends.push(() => store.close());
    await eventually(() => expect(lines.join()).toContain('on function pg_advisory_lock_shared(bigint) to'));
    await admin.query(`${/grant execute.* to/.exec(lines.join())![0]} locks`);
    const call = 'select pg_advisory_lock_shared(1::bigint)';
    expect((await (await connect('locks')).query(call)).rowCount).toBe(1);
    await expect(mallory.query(call)).rejects.toMatchObject(DENIED);
  });

  it('cannot even connect after the other statements of the page', async () => {
    await admin.query(ONLY_LOCKS_CONNECT!);
    await expect(connect('mallory')).rejects.toMatchObject(DENIED);
    expect(await (await open()).acquire('key', 'o', TTL_MS)).toMatchObject({ acquired: true });
  });
});
