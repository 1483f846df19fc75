import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import pg from 'pg';
import type { FailoverRecord, InstanceReport } from '../../../lib/stores/fallback-store.js';
import type { PostgresStore } from '../../../lib/stores/postgres/postgres.store.js';
import { advisoryId } from '../../../lib/stores/postgres/sql/schema.js';
import { IS_ADVISORY } from '../../support/clients/advisory-locks.js';
import { eventually } from '../../support/eventually.js';
import { connectPostgres } from '../../support/locks/connect-stores.js';
import { PostgresServer } from '../../support/servers/postgres-server.js';

const TTL_MS = 60_000;
const HEADROOM = 60_000_000;
const SERVER_CLOCK = '(extract(epoch from clock_timestamp()) * 1000000)::bigint';

function report(changes: Partial<InstanceReport> = {}): InstanceReport {
  return {
    instance: 'a',
    leaseMs: 6000,
    ttlMs: 30_000,
    highestToken: 0,
    redis: 'unsure',
    countsForMs: TTL_MS,
    expired: [],
    ...changes,
  };
}

describe('PostgresStore as a fallback', () => {
  let server: PostgresServer | undefined;
  let admin: pg.Client;
  const stores: PostgresStore[] = [];
  let a: PostgresStore;
  let b: PostgresStore;

  beforeAll(async () => {
    server = await PostgresServer.start();
    admin = await client();
    await open(); // creates the tables
  }, 60_000);

  afterAll(async () => {
    await admin?.end();
    await server?.stop();
  });

  beforeEach(async () => {
    await admin.query('truncate distributed_lock_failover, distributed_lock_instance, distributed_lock_fence');
    [a, b] = [await open(), await open()];
  });

  afterEach(async () => {
    await Promise.all(stores.splice(0).map((store) => store.close()));
    await eventually(async () => expect(await advisoryLocks()).toBe(0));
  });

  async function client(): Promise<pg.Client> {
    const one = new pg.Client(server!.url);
    await one.connect();
    return one;
  }

  async function open(): Promise<PostgresStore> {
    const store = await connectPostgres({ connection: server!.url, timeout: '20s', sessionTimeout: '60s' });
    stores.push(store);
    return store;
  }

  /** Counts advisory locks, except the one of the process that deletes old rows, which starts at a random time. */
  async function advisoryLocks(): Promise<number> {
    const { rows } = await admin.query(`
      select count(*)::int as locks from pg_locks where ${IS_ADVISORY}
      and ((classid::bigint << 32) | objid::bigint) <> ${advisoryId('cleaning')}`);
    return rows[0].locks;
  }

  async function registeredInstances(): Promise<string[]> {
    const { rows } = await admin.query('select instance from distributed_lock_instance order by instance');
    return rows.map(({ instance }) => instance);
  }

  async function setRow(changes: Record<string, string | number>): Promise<void> {
    for (const [name, value] of Object.entries(changes)) {
      await admin.query(`update distributed_lock_failover set ${name} = $1`, [value]);
    }
  }

  async function to(...states: FailoverRecord['state'][]): Promise<FailoverRecord> {
    let record = await a.sendReport(report());
    for (const state of states) record = await a.changeState(record.epoch, state, `to ${state}`);
    expect(record.state).toBe(states.at(-1));
    return record;
  }

  /** Starts a transaction in another session that reads or changes the row, and leaves it open. */
  async function beginTransaction(sql: string): Promise<{ end(): Promise<void> }> {
    const other = await client();
    await other.query('begin');
    await other.query(sql);
    return {
      async end() {
        await other.query('commit');
        await other.end();
      },
    };
  }

  /** Counts the statements that wait for a lock on the row. */
  async function waitingStatements(): Promise<number> {
    const { rows } = await admin.query(
      `select count(*)::int as waiting from pg_stat_activity where wait_event_type = 'Lock'`,
    );
    return rows[0].waiting;
  }

  describe('sendReport', () => {
    it('creates the row in the state REDIS with epoch 1, even if many instances report at once', async () => {
      const others = await Promise.all(Array.from({ length: 8 }, open));
      const records = await Promise.all(
        others.map((store, index) => store.sendReport(report({ instance: `pod ${index}` }))),
      );
      expect(records.map(({ state, epoch }) => ({ state, epoch }))).toEqual(
        Array(8).fill({ state: 'REDIS', epoch: 1 }),
      );
    });

    it('keeps the token ceiling above the clock, the reported tokens, the floor and the lead', async () => {
      const { rows } = await admin.query(`select ${SERVER_CLOCK} as clock`);
      const clock = Number(rows[0].clock);
      expect((await a.sendReport(report())).tokenCeiling).toBeGreaterThanOrEqual(clock + HEADROOM);
      const seen = clock + 10 * HEADROOM;
      expect((await a.sendReport(report({ highestToken: seen }))).tokenCeiling).toBe(seen + HEADROOM);
      await setRow({ token_floor: seen + 5 * HEADROOM });
      expect((await a.sendReport(report())).tokenCeiling).toBe(seen + 6 * HEADROOM);
      await setRow({ token_lead: 100 * HEADROOM });
      expect((await a.sendReport(report())).tokenCeiling).toBeGreaterThanOrEqual(clock + 101 * HEADROOM);
    });

    it.each([
      ['ttl_ms', 'ttlMs', 'ttlMs'],
      ['lease_ms', 'leaseMs', 'leaseMs'],
      ['token_ceiling', 'highestToken', 'tokenCeiling'],
    ] as const)(
      'returns the raised %s if another instance raises it at the same moment',
      async (column, sent, read) => {
        const needed = (await a.sendReport(report()))[read] + HEADROOM;
        const other = await beginTransaction(`update distributed_lock_failover set ${column} = ${needed + HEADROOM}`);
        const record = a.sendReport(report({ [sent]: needed }));
        await eventually(async () => expect(await waitingStatements()).toBe(1));
        await other.end();
        expect((await record)[read]).toBe(needed + HEADROOM);
      },
    );

    it('writes to the row only if a value changes', async () => {
      await a.sendReport(report());
      const version = async () => (await admin.query('select xmin, xmax, ctid from distributed_lock_failover')).rows;
      const before = await version();
      await a.sendReport(report());
      await b.sendReport(report({ instance: 'b' }));
      expect(await version()).toEqual(before);
    });

    it.each(['DRAINING', 'POSTGRES', 'BOTH'] as const)(
      'does not change the token ceiling in the state %s',
      async (state) => {
        const { tokenCeiling } = await a.sendReport(report());
        await setRow({ state });
        expect((await a.sendReport(report({ highestToken: tokenCeiling * 2, ttlMs: 90_000 }))).tokenCeiling).toBe(
          tokenCeiling,
        );
      },
    );

    it('counts the instances whose report has not expired, by their state of Redis', async () => {
      await a.sendReport(report({ instance: 'a', redis: 'down' }));
      await b.sendReport(report({ instance: 'b', redis: 'up' }));
      await b.sendReport(report({ instance: 'c', redis: 'down', countsForMs: 1 }));
      await eventually(async () => {
        const { instances } = await a.sendReport(report({ instance: 'a', redis: 'down' }));
        expect(instances).toEqual({ all: 2, down: 1, up: 1, peer: 'b' });
      });
      expect((await a.sendReport(report({ instance: 'a', redis: 'up' }))).instances).toEqual({
        all: 2,
        down: 0,
        up: 2,
        peer: 'b',
      });
      expect((await b.sendReport(report({ instance: 'b', redis: 'down' }))).instances.peer).toBe('a');
      expect((await a.sendReport(report({ instance: 'a', redis: 'up' }))).instances.peer).toBeUndefined();
    });

    it('returns instances whose report has expired, and removes those that did not report again', async () => {
      await b.sendReport(report({ instance: 'gone', countsForMs: 1 }));
      await b.sendReport(report({ instance: 'slow', countsForMs: 1 }));
      const silent = await eventually(async () => {
        const found = (await a.sendReport(report())).silent;
        expect(found).toHaveLength(2);
        return found!;
      });
      expect(silent.map(({ instance }) => instance).sort()).toEqual(['gone', 'slow']);
      await b.sendReport(report({ instance: 'slow' }));
      await a.sendReport(report({ expired: silent }));
      expect(await registeredInstances()).toEqual(['a', 'slow']);
    });
  });

  it('removes an instance that signs off', async () => {
    await a.sendReport(report());
    await b.sendReport(report({ instance: 'b' }));
    await b.signOff('b');
    expect(await registeredInstances()).toEqual(['a']);
  });

  it('notifies all instances of a change of state, also after a new connection', async () => {
    let changes = 0;
    b.onStateChange(() => changes++);
    const { epoch } = await to('DRAINING');
    await eventually(() => expect(changes).toBe(1));
    await admin.query(`select pg_terminate_backend(pid) from pg_stat_activity where pid <> pg_backend_pid()
      and backend_type = 'client backend'`);
    await eventually(async () => {
      await b.changeState(epoch, 'REDIS', 'back');
      await b.changeState(epoch + 1, 'DRAINING', 'gone again');
      expect(changes).toBeGreaterThan(1);
    });
  });

  describe('confirmDrained', () => {
    it('changes the state once if all instances confirm at the same moment', async () => {
      await b.sendReport(report({ instance: 'b' }));
      const { epoch } = await to('DRAINING');
      await Promise.all([a.confirmDrained(epoch, 'a', 'done'), b.confirmDrained(epoch, 'b', 'done')]);
      expect(await a.sendReport(report())).toMatchObject({ state: 'POSTGRES', epoch: epoch + 1 });
    });

    it('waits for an instance that is registering', async () => {
      const { epoch } = await to('DRAINING');
      const registration = await beginTransaction(`
        insert into distributed_lock_instance values ('new', 'up', clock_timestamp(), clock_timestamp())`);
      const confirmation = a.confirmDrained(epoch, 'a', 'done');
      await eventually(async () => expect(await waitingStatements()).toBe(1));
      await registration.end();
      expect(await confirmation).toMatchObject({ state: 'DRAINING', epoch });
    });

    it('ignores a confirmation whose session has ended, because the locks on it have ended, too', async () => {
      await b.sendReport(report({ instance: 'b' }));
      const { epoch } = await to('DRAINING');
      await a.confirmDrained(epoch, 'a', 'done');
      await admin.query(`select pg_terminate_backend(pid) from pg_locks where ${IS_ADVISORY}`);
      await eventually(async () => expect(await advisoryLocks()).toBe(0));
      expect((await b.confirmDrained(epoch, 'b', 'done')).state).toBe('DRAINING');
      const again = await eventually(() => a.confirmDrained(epoch, 'a', 'done'));
      expect(again.state).toBe('POSTGRES');
    });

    it('keeps only the latest confirmation', async () => {
      await b.sendReport(report({ instance: 'b' }));
      for (const { epoch } of [await to('DRAINING'), await to('REDIS', 'DRAINING')]) {
        await a.confirmDrained(epoch, 'a', 'done');
        await a.confirmDrained(epoch, 'a', 'done');
        expect(await advisoryLocks()).toBe(1);
      }
    });
  });

  describe('changeState', () => {
    it('changes the state once per epoch, and always returns the current row', async () => {
      const { epoch } = await a.sendReport(report());
      const answers = await Promise.all([
        a.changeState(epoch, 'DRAINING', "it's gone; \\ \u0000"),
        b.changeState(epoch, 'DRAINING', 'second'),
      ]);
      expect(answers.map((answer) => answer.epoch)).toEqual([epoch + 1, epoch + 1]);
      expect(["it's gone; \\ ", 'second']).toContain(answers[0].reason);
      expect(answers[1].reason).toBe(answers[0].reason);
      expect((await b.changeState(epoch, 'POSTGRES', 'late')).state).toBe('DRAINING');
    });

    it('sets the token floor to the highest token ever granted or reserved, and the lead to its distance from the clock', async () => {
      const { epoch, tokenCeiling } = await to('DRAINING', 'POSTGRES', 'BOTH');
      const granted = await b.acquireInState('BOTH', 'k', 'o', TTL_MS);
      const { fencingToken } = granted as { fencingToken: number };
      expect(fencingToken).toBeGreaterThan(tokenCeiling);
      const far = fencingToken + 5 * HEADROOM;
      expect(await b.raiseFence('k', 'o', far)).toBe(true);
      const back = await a.changeState(epoch, 'REDIS', 'well again');
      expect(back).toMatchObject({ state: 'REDIS', tokenFloor: far });
      expect(back.tokenLead).toBeGreaterThan(0);
      expect(back.tokenLead).toBeLessThanOrEqual(6 * HEADROOM);
    });

    it('includes a token that was granted while the change waited for the row', async () => {
      const { epoch } = await to('DRAINING', 'POSTGRES', 'BOTH');
      const far = 2 ** 52;
      const grant = await beginTransaction(`
        select from distributed_lock_failover for share;
        insert into distributed_lock_fence (id, key, token) values (1, 'k', ${far})`);
      const moved = a.changeState(epoch, 'REDIS', 'well again');
      await eventually(async () => expect(await waitingStatements()).toBe(1));
      await grant.end();
      expect((await moved).tokenFloor).toBe(far);
    });

    it.each(['its own', 'another'])(
      'does not change to REDIS while a lock on %s session is held by Postgres only',
      async (session) => {
        const store = session === 'its own' ? a : b;
        const { epoch } = await to('DRAINING', 'POSTGRES');
        expect(await store.acquireInState('POSTGRES', 'k', 'o', TTL_MS)).toMatchObject({ acquired: true });
        const both = await a.changeState(epoch, 'BOTH', 'Redis is back');
        expect(both.state).toBe('BOTH');
        expect((await a.changeState(both.epoch, 'REDIS', 'now')).state).toBe('BOTH');
        expect(await store.renewAs('k', 'o', TTL_MS, false)).toBe(true);
        expect((await a.changeState(both.epoch, 'REDIS', 'now')).state).toBe('REDIS');
      },
    );

    it('waits for statements that depend on the state', async () => {
      const { epoch } = await a.sendReport(report());
      const reader = await beginTransaction('select from distributed_lock_failover for share');
      let moved = false;
      const moving = a.changeState(epoch, 'DRAINING', 'gone').finally(() => (moved = true));
      await eventually(async () => expect(await waitingStatements()).toBe(1));
      expect(moved).toBe(false);
      await reader.end();
      expect((await moving).state).toBe('DRAINING');
    });
  });

  describe('acquireInState', () => {
    it.each(['POSTGRES', 'BOTH'] as const)(
      'grants a key only in the state %s, with a token above the ceiling',
      async (state) => {
        const { tokenCeiling } = await a.sendReport(report());
        for (const other of ['REDIS', 'DRAINING', 'POSTGRES', 'BOTH']) {
          await setRow({ state: other });
          const answer = await a.acquireInState(state, 'k', 'o', TTL_MS);
          if (other !== state) expect(answer).toBeUndefined();
          else expect((answer as { fencingToken: number }).fencingToken).toBeGreaterThan(tokenCeiling);
          expect(await advisoryLocks()).toBe(other !== state ? 0 : state === 'POSTGRES' ? 2 : 1);
          if (answer?.acquired) await a.release('k', 'o');
        }
      },
    );

    it('refuses a key that is held by any process, or kept after its release', async () => {
      await to('DRAINING', 'POSTGRES');
      const first = await a.acquireInState('POSTGRES', 'k', 'o', TTL_MS);
      expect(await a.acquireInState('POSTGRES', 'k', 'p', TTL_MS)).toMatchObject({ acquired: false });
      expect(await b.acquireInState('POSTGRES', 'k', 'p', TTL_MS)).toEqual({ acquired: false });
      await a.release('k', 'o', TTL_MS);
      const kept = await b.acquireInState('POSTGRES', 'k', 'p', TTL_MS);
      expect(kept).toMatchObject({ acquired: false, retryAfterMs: expect.any(Number) });
      // The mark of the released lock is removed shortly after the release.
      await eventually(async () => expect(await advisoryLocks()).toBe(0));
      await admin.query('update distributed_lock_fence set kept_until = clock_timestamp()');
      const next = await b.acquireInState('POSTGRES', 'k', 'p', TTL_MS);
      expect((next as { fencingToken: number }).fencingToken).toBeGreaterThan(
        (first as { fencingToken: number }).fencingToken,
      );
    });

    it('waits for a change of state that is under way', async () => {
      await to('DRAINING', 'POSTGRES');
      const change = await beginTransaction(`update distributed_lock_failover set state = 'BOTH', epoch = epoch + 1`);
      const attempt = a.acquireInState('POSTGRES', 'k', 'o', TTL_MS);
      await eventually(async () => expect(await waitingStatements()).toBe(1));
      await change.end();
      expect(await attempt).toBeUndefined();
      expect(await advisoryLocks()).toBe(0);
    });

    it('grants nothing and leaves no lock behind while a change to REDIS checks for locks that only Postgres has', async () => {
      await to('DRAINING', 'POSTGRES');
      expect(await a.acquireInState('POSTGRES', 'other', 'o', TTL_MS)).toMatchObject({ acquired: true });
      await a.release('other', 'o');
      const change = await beginTransaction(`select pg_advisory_xact_lock(${advisoryId('alone')})`);
      expect(await a.acquireInState('POSTGRES', 'k', 'o', TTL_MS)).toBeUndefined();
      expect(await advisoryLocks()).toBe(1);
      await change.end();
      expect(await a.acquireInState('POSTGRES', 'k', 'o', TTL_MS)).toMatchObject({ acquired: true });
    });

    it('removes the mark of a lock that is released, has expired or is lost', async () => {
      await to('DRAINING', 'POSTGRES');
      await a.acquireInState('POSTGRES', 'released', 'o', TTL_MS);
      await a.acquireInState('POSTGRES', 'kept', 'o', TTL_MS);
      await a.acquireInState('POSTGRES', 'expired', 'o', 300);
      await a.release('released', 'o');
      await a.release('kept', 'o', 1);
      await eventually(async () => expect(await advisoryLocks()).toBe(0));
      await a.acquireInState('POSTGRES', 'lost', 'o', TTL_MS);
      await admin.query(`select pg_terminate_backend(pid) from pg_locks where ${IS_ADVISORY}`);
      await eventually(async () => expect(await advisoryLocks()).toBe(0));
    });
  });

  it('remembers work that is done under a lock on Redis, for the given time', async () => {
    await a.rememberDone('k', 'work', TTL_MS);
    await a.rememberDone('k', 'forgotten work', 1);
    expect(await b.isDone('k', 'work')).toBe(true);
    await eventually(async () => expect(await b.isDone('k', 'forgotten work')).toBe(false));
  });

  describe('forceRelease', () => {
    it.each(['POSTGRES', 'BOTH'] as const)(
      'releases a lock of another process in the state %s, and leaves no advisory lock behind',
      async (state) => {
        await to('DRAINING', 'POSTGRES');
        await setRow({ state });
        const first = await a.acquireInState(state, 'k', 'o', TTL_MS);
        expect(await b.forceRelease('k', 'somebody else')).toBe(false);
        expect(await b.forceRelease('k', 'o')).toBe(true);
        expect(await advisoryLocks()).toBe(0);
        expect(await a.renewAs('k', 'o', TTL_MS, state === 'POSTGRES')).toBe(false);
        const next = await b.acquireInState(state, 'k', 'p', TTL_MS);
        expect((next as { fencingToken: number }).fencingToken).toBeGreaterThan(
          (first as { fencingToken: number }).fencingToken,
        );
      },
    );
  });

  describe('migrate', () => {
    it('takes over a lock with its token, marks it as held by Postgres only, and removes the mark with the release', async () => {
      const { epoch } = await to('DRAINING');
      const far = 2 ** 51;
      expect(await a.migrate(epoch, 'k', 'o', TTL_MS, far)).toBe(true);
      expect(await b.migrate(epoch, 'k', 'p', TTL_MS, far)).toBe(false);
      expect(await a.migrate(epoch, 'k', 'p', TTL_MS, far)).toBe(false);
      expect((await a.changeState(epoch, 'REDIS', 'back')).state).toBe('DRAINING');
      await a.changeState(epoch, 'POSTGRES', 'drained');
      expect(await b.acquireInState('POSTGRES', 'k', 'p', TTL_MS)).toEqual({ acquired: false });
      expect(await a.renew('k', 'o', TTL_MS)).toBe(true);
      await a.release('k', 'o');
      expect(await advisoryLocks()).toBe(0);
      const next = await b.acquireInState('POSTGRES', 'k', 'p', TTL_MS);
      expect((next as { fencingToken: number }).fencingToken).toBeGreaterThan(far);
    });

    it('takes over locks only in the given epoch of the state DRAINING', async () => {
      const { epoch } = await to('DRAINING');
      expect(await a.migrate(epoch - 1, 'k', 'o', TTL_MS, 1)).toBeUndefined();
      await setRow({ state: 'POSTGRES' });
      expect(await a.migrate(epoch, 'k', 'o', TTL_MS, 1)).toBeUndefined();
      expect(await advisoryLocks()).toBe(0);
    });

    it('does not restore a lock that was released by force', async () => {
      const { epoch } = await to('DRAINING', 'POSTGRES', 'BOTH');
      await a.acquireInState('BOTH', 'k', 'o', TTL_MS);
      await setRow({ state: 'DRAINING' });
      // Like a release by force whose notification has not arrived yet.
      await admin.query('update distributed_lock_fence set kept_until = clock_timestamp()');
      expect(await a.migrate(epoch, 'k', 'o', TTL_MS, 1)).toBeUndefined();
      expect(await b.forceRelease('k', 'o')).toBe(true);
      expect(await a.migrate(epoch, 'k', 'o', TTL_MS, 1)).toBe(true); // the key is free now
    });

    it('marks a lock that its owner already holds on Postgres, once', async () => {
      const { epoch } = await to('DRAINING', 'POSTGRES', 'BOTH');
      await a.acquireInState('BOTH', 'k', 'o', TTL_MS);
      await setRow({ state: 'DRAINING' });
      expect(await a.migrate(epoch, 'k', 'o', TTL_MS, 1)).toBe(true);
      expect(await a.migrate(epoch, 'k', 'o', TTL_MS, 1)).toBe(true);
      expect((await b.changeState(epoch, 'REDIS', 'back')).state).toBe('DRAINING');
      expect(await a.release('k', 'o')).toBe(true);
      expect((await b.changeState(epoch, 'REDIS', 'back')).state).toBe('REDIS');
    });
  });

  describe('reserve', () => {
    it('takes a lock with its token, without the mark of locks that only Postgres has', async () => {
      const { epoch } = await to('DRAINING');
      const far = 2 ** 51;
      expect(await a.reserve(epoch, 'k', 'o', TTL_MS, far)).toBe(true);
      expect(await a.reserve(epoch, 'k', 'o', TTL_MS, far)).toBe(true);
      expect(await b.reserve(epoch, 'k', 'p', TTL_MS, far)).toBe(false);
      expect(await a.reserve(epoch, 'k', 'p', TTL_MS, far)).toBe(false);
      expect(await advisoryLocks()).toBe(1);
      expect((await b.changeState(epoch, 'REDIS', 'back')).state).toBe('REDIS');
      await a.release('k', 'o');
      await setRow({ state: 'POSTGRES' });
      const next = await b.acquireInState('POSTGRES', 'k', 'p', TTL_MS);
      expect((next as { fencingToken: number }).fencingToken).toBeGreaterThan(far);
    });

    it('takes locks only in the given epoch of the state DRAINING', async () => {
      const { epoch } = await to('DRAINING');
      expect(await a.reserve(epoch - 1, 'k', 'o', TTL_MS, 1)).toBeUndefined();
      await setRow({ state: 'POSTGRES' });
      expect(await a.reserve(epoch, 'k', 'o', TTL_MS, 1)).toBeUndefined();
      expect(await advisoryLocks()).toBe(0);
    });
  });

  describe('renewAs', () => {
    it('marks a lock as held by Postgres only in the state POSTGRES, and removes the mark', async () => {
      await to('DRAINING', 'POSTGRES', 'BOTH');
      await a.acquireInState('BOTH', 'k', 'o', TTL_MS);
      expect(await a.renewAs('k', 'o', TTL_MS, true)).toBeUndefined();
      expect(await advisoryLocks()).toBe(1);
      await setRow({ state: 'POSTGRES' });
      expect(await Promise.all([1, 2, 3].map(() => a.renewAs('k', 'o', TTL_MS, true)))).toEqual([true, true, true]);
      expect(await advisoryLocks()).toBe(2);
      expect(await a.renewAs('k', 'o', TTL_MS, false)).toBe(true);
      expect(await a.renewAs('k', 'o', TTL_MS, false)).toBe(true);
      expect(await advisoryLocks()).toBe(1);
      expect(await a.renewAs('k', 'p', TTL_MS, true)).toBe(false);
    });

    it('leaves no mark behind if the lock is released in the meantime', async () => {
      await to('DRAINING', 'POSTGRES', 'BOTH');
      await a.acquireInState('BOTH', 'k', 'o', TTL_MS);
      await setRow({ state: 'POSTGRES' });
      const renewed = a.renewAs('k', 'o', TTL_MS, true);
      expect(await a.release('k', 'o')).toBe(true);
      expect(await renewed).toBe(false);
      await eventually(async () => expect(await advisoryLocks()).toBe(0));
    });

    it('keeps the mark of another lock when a lock is released during two renewals', async () => {
      await to('DRAINING', 'POSTGRES');
      await a.acquireInState('POSTGRES', 'k', 'o', TTL_MS);
      await a.acquireInState('POSTGRES', 'l', 'o', TTL_MS);
      const renewals = [a.renewAs('k', 'o', TTL_MS, true), a.renewAs('k', 'o', TTL_MS, false)];
      expect(await a.release('k', 'o')).toBe(true);
      expect(await Promise.all(renewals)).toEqual([false, false]);
      expect(await advisoryLocks()).toBe(2); // the other lock and its mark
    });

    it('keeps the marks of other locks when one lock is released', async () => {
      const { epoch } = await to('DRAINING', 'POSTGRES');
      await a.acquireInState('POSTGRES', 'k', 'o', TTL_MS);
      await a.acquireInState('POSTGRES', 'l', 'o', TTL_MS);
      const shared = a.renewAs('k', 'o', TTL_MS, false);
      await a.release('k', 'o');
      await shared;
      await a.changeState(epoch, 'BOTH', 'back');
      expect((await b.changeState(epoch + 1, 'REDIS', 'back')).state).toBe('BOTH');
    });
  });
});
