import { afterAll, afterEach, beforeAll, describe, expect, it, jest } from '@jest/globals';
import { LockManager } from '../../../lib/manager/lock-manager.js';
import type { PostgresOptions } from '../../../lib/stores/postgres/index.js';
import { lockId } from '../../../lib/stores/postgres/sql/schema.js';
import { eventually } from '../../support/eventually.js';
import { PostgresLab } from './postgres-lab.js';

const ONCE = { once: 'import', rememberFor: '1h' } as const;

describe('Marks with the attempt and the release on Postgres', () => {
  let lab: PostgresLab;
  beforeAll(async () => void (lab = await PostgresLab.start()), 60_000);
  afterEach(() => lab.endTest());
  afterAll(() => lab?.stop());

  async function open(options?: Pick<PostgresOptions, 'timeout'>): Promise<LockManager> {
    return new LockManager(await lab.open(options));
  }

  /** Runs `sql` in a transaction, and returns the function that commits it. */
  async function begin(sql: string): Promise<() => Promise<void>> {
    const admin = await lab.admin.connect();
    await admin.query(`begin; ${sql}`);
    return () => admin.query('commit').then(() => admin.release());
  }

  const whenBlocked = (sessions: number): Promise<void> =>
    eventually(async () =>
      expect(await lab.rows(`select from pg_stat_activity where wait_event_type = 'Lock'`)).toHaveLength(sessions),
    );

  it('are seen by an attempt that gets the advisory lock before they are committed', async () => {
    const [holder, next, work] = [await open(), await open(), jest.fn()];
    // This trigger runs at the commit, after the statement has released the advisory lock.
    await lab.rows(`
      create function delay_commit() returns trigger language plpgsql
        as 'begin perform pg_advisory_xact_lock_shared(1); return null; end';
      create constraint trigger delay_commit after insert on distributed_lock_done
        deferrable initially deferred for each row execute function delay_commit()`);
    lab.onEnd(() => lab.rows('drop function delay_commit cascade'));
    const allowCommit = await begin('select pg_advisory_xact_lock(1)');
    const calls = [holder.withLock('uncommitted', ONCE, work)];
    await whenBlocked(1);
    calls.push(next.withLock('uncommitted', ONCE, work));
    await whenBlocked(2);
    await allowCommit();
    await Promise.all(calls);
    expect(work).toHaveBeenCalledTimes(1);
  });

  it.each(['a new key', 'a free key', 'a held key'])(
    'are seen by an attempt at %s whose snapshot is older than they are',
    async (name) => {
      const [holder, next, work] = [await open(), await open(), jest.fn()];
      // A statement takes its keys in the order of their ids, so a locked row of the first one delays the second.
      const [first, key] = [`${name} 1`, `${name} 2`].sort((one, other) =>
        BigInt(lockId(one).lock) < BigInt(lockId(other).lock) ? -1 : 1,
      ) as [string, string];
      await holder.withLock(first, () => undefined);
      if (name === 'a free key') await holder.withLock(key, { ...ONCE, once: 'export' }, () => undefined);
      const held = name === 'a held key' ? await holder.acquire(key, ONCE) : undefined;
      const unlockRow = await begin(`select from distributed_lock_fence where key = '${first}' for update`);
      const calls = [next.withLock(first, ONCE, () => undefined), next.withLock(key, ONCE, work)];
      await whenBlocked(1);
      // `complete` writes its marks without a change of the row of the key.
      if (held) await held.complete().then(() => held.release());
      else expect(await holder.withLock(key, ONCE, () => 'ran')).toBe('ran');
      await unlockRow();
      await Promise.all(calls);
      expect(work).not.toHaveBeenCalled();
    },
  );

  it('let the work of each key run once while four sessions compete', async () => {
    const managers = await Promise.all([open(), open(), open(), open()]);
    const runs: number[] = [];
    const compete = async (locks: LockManager, event: number): Promise<void> => {
      const run = (): Promise<unknown> => locks.withLock(`event:${event}`, ONCE, () => runs.push(event));
      for (;;) if ((await run().catch((error: { code?: string }) => error.code)) !== 'LOCK_BUSY') return;
    };
    for (let event = 0; event < 150; event++) await Promise.all(managers.map((locks) => compete(locks, event)));
    expect(runs).toEqual([...Array(150).keys()]);
  });

  it('keep the key while their table is locked, and release the further keys', async () => {
    const [locks, other] = [await open({ timeout: '2s' }), await open()];
    let unlockTable!: () => Promise<void>;
    const call = locks.withLock(['locked 1', 'locked 2'], ONCE, async () => {
      unlockTable = await begin('lock distributed_lock_done in share mode');
      return 'ran';
    });
    await whenBlocked(1);
    await other.withLock('locked 2', { wait: '20s' }, () => undefined);
    expect(await other.tryAcquire('locked 1')).toBeNull();
    await unlockTable();
    expect(await call).toBe('ran');
    expect(await other.isDone(['locked 1', 'locked 2'], ONCE.once)).toBe(true);
  });

  it('report a loss if the session ends before they are written', async () => {
    const locks = await open();
    let unlockTable!: () => Promise<void>;
    const call = locks.withLock('ended', ONCE, async () => {
      unlockTable = await begin('lock distributed_lock_done in share mode');
    });
    const failure = call.catch((error: unknown) => error);
    await whenBlocked(1);
    await lab.terminate();
    expect(await failure).toMatchObject({ code: 'LOCK_LOST', reason: 'disconnected' });
    await unlockTable();
  });
});
