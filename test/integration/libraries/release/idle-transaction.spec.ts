import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { setTimeout } from 'node:timers/promises';
import { fencedTransaction, LockManager, MemoryStore } from 'nestjs-fenced-lock';
import { PostgresFixture } from '../../../stores/fencing/postgres-fixture.js';
import { onTestFinished } from '../../../support/on-test-finished.js';
import { inPlainNode } from '../../../support/processes/plain-node.js';
import { installLibraries } from '../application.js';
import { LIBRARIES } from '../sql-libraries.js';

const [load, loadCurrent] = [await installLibraries(), await installLibraries('versions/current')];
const runner = inPlainNode<typeof import('../idle-transaction.js')>(new URL('../idle-transaction.ts', import.meta.url));
const locks = new LockManager(new MemoryStore());
let database: PostgresFixture;

beforeAll(async () => void (database = await PostgresFixture.start()));
afterAll(() => database.stop());

const SETUPS = [
  ...Object.keys(LIBRARIES).map((name) => [name, name, load] as const),
  ['MikroORM 7', 'MikroORM', loadCurrent] as const,
];

describe('The timeout for an idle guarded transaction', () => {
  it.each(SETUPS)('with %s does not end a process that was frozen', async (label, name, installed) => {
    const manifest = installed.resolve('./package.json');
    expect(await runner('freeze', manifest, name, database.server.url, database.resource(label))).toBe('committed');
  });

  // Kysely gets no timeout.
  it.each(SETUPS.filter(([name]) => name !== 'Kysely'))(
    'with %s spares a slow holder, and frees the next one once the lock has ended',
    async (label, name, installed) => {
      expect(await runner('stall', installed.resolve('./package.json'), name, database.server.url, label)).toEqual({
        afterPause: '1500ms',
        afterCommit: '0',
        hasNextCommitted: true,
        withoutLock: 'failed',
        withBareToken: '30s',
      });
    },
  );

  it('stays a shorter one of the session, which then also ends the transaction of a living holder', async () => {
    const pool = await LIBRARIES['driver']!(load, 'postgres', database.server.url, undefined, {
      idle_in_transaction_session_timeout: 1000,
    });
    onTestFinished(() => pool.close());
    const call = locks.withLock(database.resource(), { ttl: 1.5 }, (lock) =>
      fencedTransaction(pool.root, lock, (tx: any) => new Promise((resolve) => tx.once('error', resolve))),
    );
    await expect(call).rejects.toThrow(/connection error/);
  });

  it('lets a slow holder roll back to a savepoint, because its signs of life cannot fail', async () => {
    const sql = await LIBRARIES['postgres.js']!(load, 'postgres', database.server.url);
    onTestFinished(() => sql.close());
    const failSlowly = (nested: any): Promise<unknown> => nested`SELECT 1 / 0`.finally(() => setTimeout(2000));
    const call = locks.withLock(database.resource(), { ttl: 1.5 }, (lock) =>
      fencedTransaction(sql.root, lock, (tx: any) => tx.savepoint(failSlowly).catch(({ code }: any) => code)),
    );
    expect(await call).toBe('22012');
  });
});
