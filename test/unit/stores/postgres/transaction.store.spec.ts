import { beforeEach, describe, expect, it, jest } from '@jest/globals';
import { LockUnavailableError } from '../../../../lib/common/errors.js';
import type { TransactionStore } from '../../../../lib/stores/postgres/transaction.store.js';
import { CANCELED, HEARTBEAT_MS, LOCK_TIMEOUT, LONG_TTL_MS, ScriptedServer } from './scripted-server.js';
import { SQL, TIMEOUT_MS, TTL_MS } from './scripted-server.js';

let server: ScriptedServer;
let store: TransactionStore;
beforeEach(async () => {
  server = new ScriptedServer();
  store = await server.openTransactionStore({ connections: 2 });
});

describe('TransactionStore', () => {
  it('refuses a key that it holds without asking the server, until the lease has ended', async () => {
    await store.acquire('k', 'a', TTL_MS);
    expect(await store.acquire('k', 'b', TTL_MS)).toEqual({ acquired: false, owner: 'a', retryAfterMs: TTL_MS });
    expect(server.received(SQL.begin)).toHaveLength(1);
    const onLoss = jest.fn();
    store.onLoss('k', 'a', onLoss);
    server.runtime.pause(TTL_MS);
    expect(await store.acquire('k', 'b', TTL_MS)).toMatchObject({ acquired: true });
    expect(onLoss).toHaveBeenCalledTimes(1);
  });

  it('shares a refusal among the calls that wait for an attempt', async () => {
    server.always(SQL.begin, [{ locked: 'f' }]);
    const results = await Promise.all(['a', 'b', 'c', 'd'].map((owner) => store.acquire('k', owner, TTL_MS)));
    expect(results.filter(({ acquired }) => acquired)).toEqual([]);
    expect(server.received(SQL.begin)).toHaveLength(2);
  });

  it('ends the transaction of an expired lock before it reads the state of the key', async () => {
    await store.acquire('k', 'a', TTL_MS);
    server.runtime.pause(TTL_MS);
    const answer = server.delay('commit');
    const state = store.inspect('k');
    await server.settle();
    expect(server.received('as last_done')).toHaveLength(0);
    answer([]);
    expect(await state).toEqual({ locked: false });
    expect(server.received('as last_done')).toHaveLength(1);
  });

  it('reports a loss, and frees the backend, if another one answers after a commit', async () => {
    await store.acquire('k', 'a', TTL_MS);
    const onLoss = jest.fn();
    store.onLoss('k', 'a', onLoss);
    server.once(SQL.commitWithLock, [{ pid: '999' }]);
    await expect(store.markDone('k', 'a', 'work', TTL_MS)).rejects.toThrow(LockUnavailableError);
    expect(onLoss).toHaveBeenCalledTimes(1);
    expect(server.received('rollback; select pg_advisory_unlock')).toHaveLength(1);
    expect(server.connection.isEnded).toBe(true);
  });

  it('opens no more than `connections` for locks, and none after it is closed', async () => {
    for (const key of ['first', 'second']) await store.acquire(key, 'a', TTL_MS);
    await expect(store.acquire('third', 'a', TTL_MS)).rejects.toThrow(LockUnavailableError);
    await store.release('first', 'a');
    const answer = server.delay(SQL.begin);
    const attempt = store.acquire('third', 'a', TTL_MS).catch((error: unknown) => error);
    await server.settle();
    await store.close();
    answer([]);
    expect(await attempt).toBeInstanceOf(LockUnavailableError);
    expect(server.connections.map(({ isEnded }) => isEnded)).toEqual([true, true, true]);
  });

  it('grants nothing on a connection whose proxy has moved to a promoted standby', async () => {
    server.always(SQL.promotion, [{ last_commit: '' }]);
    server.always(SQL.begin, ({ pid }) => [{ locked: 't', pid, last_commit: '1000' }]);
    await expect(store.acquire('k', 'a', TTL_MS)).rejects.toThrow(LockUnavailableError);
    server.always(SQL.promotion, [{ last_commit: '1000', now: '2000' }]);
    expect(await store.acquire('k', 'a', TTL_MS)).toMatchObject({ acquired: true });
  });
});

describe('A renewal with a longer ttl', () => {
  const idleLimitFor = (ttlMs: number): string =>
    `idle_in_transaction_session_timeout = ${ttlMs + HEARTBEAT_MS + TIMEOUT_MS};`;
  beforeEach(() => store.acquire('k', 'a', TTL_MS));

  it('makes the server keep the transaction for the longest lease, also after a commit', async () => {
    await Promise.all([store.renew('k', 'a', 2 * LONG_TTL_MS), store.renew('k', 'a', LONG_TTL_MS)]);
    expect(server.received(idleLimitFor(2 * LONG_TTL_MS))).toHaveLength(1);
    await store.markDone('k', 'a', 'work', TTL_MS);
    expect(server.received(idleLimitFor(2 * LONG_TTL_MS))).toHaveLength(2);
    expect(server.received(idleLimitFor(LONG_TTL_MS))).toHaveLength(0);
  });

  it('loses the lock if the server refuses that', async () => {
    const onLoss = jest.fn();
    store.onLoss('k', 'a', onLoss);
    server.once(idleLimitFor(LONG_TTL_MS), CANCELED);
    await expect(store.renew('k', 'a', LONG_TTL_MS)).rejects.toThrow(LockUnavailableError);
    expect(onLoss).toHaveBeenCalledTimes(1);
  });
});

describe('A renewal that a synchronous standby has to confirm', () => {
  it('does not take its lock again if that is released during its write to a locked table', async () => {
    await store.acquire('k', 'a', TTL_MS);
    server.always(SQL.ping, ({ pid }) => [{ pid, synchronous: 't' }]);
    const answer = server.delay('for key share skip locked');
    const renewed = store.renew('k', 'a', TTL_MS);
    await server.settle();
    const commits = server.received(SQL.commitWithLock).length;
    const released = store.release('k', 'a');
    answer(LOCK_TIMEOUT);
    expect(await Promise.all([renewed, released])).toEqual([false, true]);
    expect(server.received(SQL.commitWithLock)).toHaveLength(commits);
  });
});
