import { expect, it } from '@jest/globals';
import { fencingSchemaSql, type LockHealth } from 'nestjs-fenced-lock';
import pg from 'pg';
import { Snippets } from '../../integration/docs/snippets.js';
import { ChildProcess } from '../../support/processes/child-process.js';
import { eventually } from '../../support/eventually.js';
import { onTestFinished } from '../../support/on-test-finished.js';
import { PostgresServer } from '../../support/servers/postgres-server.js';
import { RedisServer } from '../../support/servers/redis-server.js';
import { allIfThorough } from '../../support/thorough.mjs';

const PATIENT = { timeoutMs: 120_000, everyMs: 50 };
const ROWS_PER_STEP = 40;

it.each(allIfThorough(['Redis', 'PostgreSQL']))(
  'The outbox relay of the guide delivers each row through a deploy, a kill and a failing broker, on %s',
  async (kind) => {
    const snippets = new Snippets('docs/leader-election.md');
    const [database, redis] = await Promise.all([PostgresServer.start(), RedisServer.start(), snippets.write()]);
    const pool = new pg.Pool({ connectionString: database.url });
    const instances = new Set<ChildProcess>();
    onTestFinished(async () => {
      await Promise.all([...[...instances].map((each) => each.kill()), pool.end(), snippets.remove()]);
      await Promise.all([database.stop(), redis.stop()]);
    });
    await pool.query(`${fencingSchemaSql()};
      CREATE TABLE outbox (id serial PRIMARY KEY, topic text, payload jsonb);
      CREATE TABLE delivered (position serial, id int, pid int)`);

    const args = [kind === 'Redis' ? redis.url : database.url, database.url];
    const start = async (): Promise<void> => {
      const instance = await ChildProcess.start(new URL('./outbox-relay.ts', import.meta.url), {
        args,
        example: snippets.claim('class OutboxService').path,
      });
      instances.add(instance);
      await instance.next((message) => message === 'ready', PATIENT.timeoutMs);
    };
    const health = (): Promise<LockHealth[]> =>
      Promise.all([...instances].map((each) => (each.send('health'), each.next<LockHealth>())));
    const delivered = async (): Promise<{ id: number; pid: number }[]> =>
      (await pool.query('SELECT id, pid FROM delivered ORDER BY position')).rows;
    let rows = 0;
    const addRows = async (): Promise<void> => {
      rows += ROWS_PER_STEP;
      await pool.query(`INSERT INTO outbox (topic) SELECT 'paid' FROM generate_series(1, ${ROWS_PER_STEP})`);
    };
    /** Adds rows, and ends the leader while it relays them. */
    const endLeader = async (end: (leader: ChildProcess) => Promise<unknown>): Promise<void> => {
      const before = rows;
      await addRows();
      const leader = await eventually(async () => {
        const last = (await delivered()).at(-1)!;
        expect(last.id).toBeGreaterThan(before);
        return [...instances].find(({ pid }) => pid === last.pid)!;
      }, PATIENT);
      instances.delete(leader);
      await end(leader);
    };
    const whenEmpty = (): Promise<void> =>
      eventually(async () => expect((await pool.query('SELECT FROM outbox')).rowCount).toBe(0), PATIENT);

    await Promise.all([start(), start(), start()]);
    await endLeader((leader) => leader.stop(60_000));
    await Promise.all([start(), whenEmpty()]);
    await endLeader((leader) => leader.kill());
    await Promise.all([start(), whenEmpty()]);
    expect((await health()).map(({ failingElections }) => failingElections)).toEqual([undefined, undefined, undefined]);

    await pool.query('ALTER TABLE delivered RENAME TO unreachable');
    await addRows();
    const failing = expect.objectContaining({ status: 'degraded', failingElections: ['outbox'] });
    await eventually(async () => expect(await health()).toEqual([failing, failing, failing]), PATIENT);
    await pool.query('ALTER TABLE unreachable RENAME TO delivered');
    await whenEmpty();
    await eventually(async () => expect((await health()).map(({ status }) => status).join()).toBe('up,up,up'), PATIENT);

    const ids = (await delivered()).map(({ id }) => id);
    expect([...new Set(ids)]).toEqual(Array.from({ length: rows }, (_, index) => index + 1));
    // The kill can repeat one row.
    expect(ids.length).toBeLessThanOrEqual(rows + 1);
  },
);
