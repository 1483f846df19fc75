import { beforeEach, describe, expect, it, jest } from '@jest/globals';
import { LockUnavailableError } from '../../../../../lib/common/errors.js';
import { PostgresStore } from '../../../../../lib/stores/postgres/postgres.store.js';
import { TransactionPoolError } from '../../../../../lib/stores/postgres/session/pooler-check.js';
import { CANCELED, HEARTBEAT_MS, RECONNECT_MS, ScriptedServer, serverError } from '../scripted-server.js';
import { LOCK_TIMEOUT, LONG_TTL_MS, TIMEOUT_MS, TTL_MS } from '../scripted-server.js';

const HOUR_MS = 3_600_000;

let server: ScriptedServer;
beforeEach(() => void (server = new ScriptedServer()));

describe('A new session', () => {
  it('is replaced if its connection ends at any moment after the last check', async () => {
    for (let steps = 0; steps < 20; steps++) {
      server = new ScriptedServer();
      server.once('find_read_only', (client) => {
        let moment = Promise.resolve();
        for (let step = 0; step < steps; step++) moment = moment.then();
        void moment.then(() => client.emit('end'));
        return [];
      });
      const store = await server.openStore();
      await server.runtime.advance(RECONNECT_MS);
      expect(server.connections).toHaveLength(2);
      expect(await store.acquire('k', 'a', TTL_MS)).toMatchObject({ acquired: true });
    }
  });

  it('is awaited by a failed attempt only until `timeout`', async () => {
    const store = await server.openStore();
    server.once('lock_acquire', async () => {
      server.runtime.pause(TIMEOUT_MS - TTL_MS);
      return serverError('57P01');
    });
    server.delay('server_info');
    const attempt = store.acquire('k', 'a', TTL_MS).catch((error: unknown) => error);
    await server.settle();
    await server.runtime.advance(TTL_MS);
    expect(await attempt).toBeInstanceOf(LockUnavailableError);
  });

  it('grants nothing on a promoted standby until the holders on the old primary have noticed that', async () => {
    const store = await server.openStore();
    server.always('find_promotion', [{ last_commit: '1000', now: '1000' }]);
    server.connection.emit('end');
    await server.runtime.advance(HEARTBEAT_MS + TIMEOUT_MS);
    const attempt = store.acquire('k', 'a', LONG_TTL_MS);
    expect(await Promise.race([attempt, server.settle()])).toBeUndefined();
    await server.runtime.advance(HEARTBEAT_MS);
    expect(await attempt).toMatchObject({ acquired: true });
  });

  it('is reported after each outage, to observers and in the log', async () => {
    const store = await server.openStore();
    const nodeUp = jest.fn();
    store.observe({ nodeUp, nodeDown: jest.fn(), failoverStateChanged: jest.fn() });
    for (let outages = 0; outages < 2; outages++) {
      server.connection.emit('end');
      await server.runtime.advance(HEARTBEAT_MS);
    }
    expect(nodeUp).toHaveBeenCalledTimes(2);
    expect(server.log).toHaveLength(4);
  });

  it('logs each error that someone has to fix, but only once', async () => {
    await server.openStore();
    server.always('server_info', serverError('28P01'));
    server.connection.emit('end');
    await server.runtime.advance(60_000);
    expect(server.log.filter((line) => line.includes('28P01'))).toHaveLength(1);
  });

  it('is tried again after the server has refused the login', async () => {
    const store = await server.openStore();
    server.once('server_info', serverError('28P01'));
    server.connection.emit('end');
    await server.runtime.advance(RECONNECT_MS);
    await expect(store.acquire('k', 'a', TTL_MS)).rejects.toThrow(LockUnavailableError);
    await server.runtime.advance(10_000);
    expect(await store.acquire('k', 'a', TTL_MS)).toMatchObject({ acquired: true });
  });
});

describe('A store that is closed', () => {
  it('leaves no timer and no connection, and does not connect again', async () => {
    const store = await server.openStore();
    await store.acquire('k', 'a', LONG_TTL_MS);
    await store.release('k', 'a');
    await store.close();
    expect(server.connection.isEnded).toBe(true);
    expect(server.runtime.pendingTimers).toBe(0);
  });

  it('ends a session that is still being opened', async () => {
    const store = await server.openStore();
    server.delay('server_info');
    server.connection.emit('end');
    await server.runtime.advance(RECONNECT_MS);
    await store.close();
    expect(server.connections.map(({ isEnded }) => isEnded)).toEqual([true, true]);
  });
});

describe('Sessions that end at once', () => {
  it('are replaced after growing pauses, until one has lasted', async () => {
    await server.openStore();
    const endAndWait = async (waitMs: number): Promise<boolean> => {
      const { connection } = server;
      connection.emit('end');
      await server.runtime.advance(waitMs);
      return server.connection !== connection;
    };
    const replaced = [];
    for (let count = 0; count < 10; count++) replaced.push(await endAndWait(RECONNECT_MS));
    expect(replaced).toContain(false);
    await server.runtime.advance(HEARTBEAT_MS);
    expect(await endAndWait(RECONNECT_MS)).toBe(true);
  });
});

describe('Tables that were dropped', () => {
  it('are created by one connection at a time, with a pause after a failure', async () => {
    const store = await server.openStore();
    server.always('lock_acquire', serverError('42P01'));
    const answer = server.delay('create_tables');
    const attempts = [];
    for (const key of ['first', 'second']) {
      attempts.push(store.acquire(key, 'a', TTL_MS).catch(() => undefined));
      await server.settle();
    }
    answer(serverError('42501'));
    await Promise.all(attempts);
    await expect(store.acquire('third', 'a', TTL_MS)).rejects.toThrow(LockUnavailableError);
    expect(server.connections.map(({ isEnded }) => isEnded)).toEqual([false, true]);
  });
});

describe('Behind a proxy', () => {
  /** Lets these backends answer, beginning with the first query of the session. The probe sends the second one. */
  function answerFrom(pids: readonly string[]): void {
    for (const pid of pids.toReversed()) server.once('read_pid', [{ pid }]);
    server.once('lock_ping', [{ pid: 'not the id of the connection' }]);
  }

  it.each([
    { sign: 'one backend answers two clients', pids: ['10', '10'] },
    { sign: 'two backends answer one client', pids: ['10', '20', '30'] },
    { sign: 'the backend changes in a later round', pids: ['10', '20', '10', '20', '10', '30'] },
  ])('a store refuses to open if $sign, and does not try again', async ({ pids }) => {
    server.always('read_pid', (client) => [{ pid: client === server.connections[0] ? '10' : '20' }]);
    answerFrom(pids);
    await expect(server.openStore()).rejects.toThrow(TransactionPoolError);
    expect(server.runtime.pendingTimers).toBe(0);
  });

  /** Lets the probe wait for a backend until the session has sent another query. Then it gets this one, if any. */
  async function openWithQueuedProbe(probePid: string | undefined): Promise<unknown> {
    let answerProbe: ((rows: [{ pid: string }]) => void) | undefined;
    server.always('read_pid', (client) => {
      if (client !== server.connections[0]) return new Promise((resolve) => (answerProbe ??= resolve));
      if (probePid !== undefined) answerProbe?.([{ pid: probePid }]);
      return [{ pid: '10' }];
    });
    answerFrom([]);
    const outcome = server.openStore().catch((error: unknown) => error);
    await server.settle();
    // The check twice waits for the probe, and the store once for its end.
    await server.runtime.advance(2000);
    return outcome;
  }

  it('a store refuses to open if a client that has waited gets the backend of its session', async () => {
    expect(await openWithQueuedProbe('10')).toBeInstanceOf(TransactionPoolError);
  });

  it('a store opens if its session overtakes a client that waits for a backend', async () => {
    expect(await openWithQueuedProbe(undefined)).toBeInstanceOf(PostgresStore);
  });

  it('a store opens if each client keeps its backend', async () => {
    answerFrom([]);
    await server.openStore();
    expect(server.connections.map(({ isEnded }) => isEnded)).toEqual([false, true]);
  });

  it('a running store keeps trying while its address leads to a transaction pool', async () => {
    const store = await server.openStore();
    answerFrom(['10', '10']);
    server.connection.emit('end');
    await server.runtime.advance(RECONNECT_MS);
    await expect(store.acquire('k', 'a', TTL_MS)).rejects.toThrow(LockUnavailableError);
    await server.runtime.advance(10_000);
    expect(await store.acquire('k', 'a', TTL_MS)).toMatchObject({ acquired: true });
  });
});

describe('With a synchronous standby', () => {
  it.each([
    { error: serverError('42P01'), outcome: true },
    { error: CANCELED, outcome: expect.any(LockUnavailableError) },
  ])('a renewal needs a commit, unless its table is missing: $error', async ({ error, outcome }) => {
    const store = await server.openStore();
    await store.acquire('k', 'a', TTL_MS);
    server.once('lock_ping', ({ pid }) => [{ pid, synchronous: 't' }]);
    server.once('commit_a_write', error);
    expect(await server.outcomeOf(store.renew('k', 'a', TTL_MS))).toEqual(outcome);
  });

  it('a lock is lost if its table is locked, and no other commit is possible', async () => {
    const store = await server.openStore();
    await store.acquire('k', 'a', TTL_MS);
    const onLoss = jest.fn();
    store.onLoss('k', 'a', onLoss);
    server.once('lock_ping', ({ pid }) => [{ pid, synchronous: 't' }]);
    server.once('commit_a_write', LOCK_TIMEOUT);
    server.once('commit_a_message', serverError('42501'));
    await expect(store.renew('k', 'a', TTL_MS)).rejects.toThrow(LockUnavailableError);
    expect(onLoss).toHaveBeenCalledTimes(1);
  });
});

describe('A session that is read-only from its start', () => {
  beforeEach(() => {
    server.always('find_read_only', [{ read_only: 't' }]);
    server.always('lock_ping', ({ pid }) => [{ pid, read_only: 't' }]);
  });

  it.each([
    { probe: 't', session: 't', isEnded: false },
    { probe: 'f', session: 'f', isEnded: false },
    { probe: 'f', session: 't', isEnded: true },
  ])('ends only if it stays so while a new one can write: %j', async ({ probe, session, isEnded }) => {
    await server.openStore();
    const { connection } = server;
    server.always('find_read_only', (client) => [{ read_only: client === connection ? session : probe }]);
    await server.runtime.advance(HEARTBEAT_MS);
    expect(server.connections.map((client) => client.isEnded)).toEqual([isEnded, true]);
  });

  it('opens no second probe while the first one waits, and another one after it has failed', async () => {
    await server.openStore();
    const answer = server.delay('find_read_only');
    await server.runtime.advance(2 * HEARTBEAT_MS);
    expect(server.connections).toHaveLength(2);
    answer(CANCELED);
    await server.settle();
    await server.runtime.advance(HEARTBEAT_MS);
    expect(server.connections.map(({ isEnded }) => isEnded)).toEqual([false, true, true]);
  });

  it('loses its locks if it becomes writable, and then read-only again', async () => {
    const store = await server.openStore();
    server.once('lock_ping', ({ pid }) => [{ pid, read_only: 'f' }]);
    await server.runtime.advance(HEARTBEAT_MS);
    await store.acquire('k', 'a', TTL_MS);
    const onLoss = jest.fn();
    store.onLoss('k', 'a', onLoss);
    await expect(store.renew('k', 'a', TTL_MS)).rejects.toThrow(LockUnavailableError);
    expect(onLoss).toHaveBeenCalledTimes(1);
  });
});

describe('The deletion of old rows', () => {
  it.each([
    { mode: 'session', elections: 1 },
    { mode: 'transaction', elections: 0 },
  ])('runs each hour in $mode mode, also after a failure', async ({ mode, elections }) => {
    await (mode === 'session' ? server.openStore() : server.openTransactionStore());
    server.always('become_cleaner', [{ locked: 't' }]);
    server.once('lock_delete_old_rows', CANCELED);
    await server.runtime.advance(2 * HOUR_MS);
    expect(server.received('lock_delete_old_rows')).toHaveLength(2);
    expect(server.received('become_cleaner')).toHaveLength(elections);
  });
});
