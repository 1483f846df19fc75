import { beforeEach, describe, expect, it, jest } from '@jest/globals';
import { LockUnavailableError } from '../../../../lib/common/errors.js';
import type { TransactionStore } from '../../../../lib/stores/postgres/transaction.store.js';
import { CANCELED, HEARTBEAT_MS, LOCK_TIMEOUT, LONG_TTL_MS, ScriptedServer } from './scripted-server.js';
import { TIMEOUT_MS, TTL_MS } from './scripted-server.js';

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
    expect(server.received('begin_with_lock')).toHaveLength(1);
    const onLoss = jest.fn();
    store.onLoss('k', 'a', onLoss);
    server.runtime.pause(TTL_MS);
    expect(await store.acquire('k', 'b', TTL_MS)).toMatchObject({ acquired: true });
    expect(onLoss).toHaveBeenCalledTimes(1);
  });

  it('shares a refusal among the calls that wait for an attempt', async () => {
    server.always('begin_with_lock', [{ locked: 'f' }]);
    const results = await Promise.all(['a', 'b', 'c', 'd'].map((owner) => store.acquire('k', owner, TTL_MS)));
    expect(results.filter(({ acquired }) => acquired)).toEqual([]);
    expect(server.received('begin_with_lock')).toHaveLength(2);
  });

  it('ends the transaction of an expired lock before it reads the state of the key', async () => {
    await store.acquire('k', 'a', TTL_MS);
    server.runtime.pause(TTL_MS);
    const answer = server.delay('commit');
    const state = store.inspect('k');
    await server.settle();
    expect(server.received('lock_inspect')).toHaveLength(0);
    answer([]);
    expect(await state).toEqual({ locked: false });
    expect(server.received('lock_inspect')).toHaveLength(1);
  });

  it('reports a loss, and frees the backend, if another one answers after a commit', async () => {
    await store.acquire('k', 'a', TTL_MS);
    const onLoss = jest.fn();
    store.onLoss('k', 'a', onLoss);
    server.once('commit_with_lock', [{ pid: '999' }]);
    await expect(store.markDone('k', 'a', 'work', TTL_MS)).rejects.toThrow(LockUnavailableError);
    expect(onLoss).toHaveBeenCalledTimes(1);
    expect(server.received('rollback_and_unlock')).toHaveLength(1);
    expect(server.connection.isEnded).toBe(true);
  });

  it('closes all idle connections when one of them has failed', async () => {
    for (const key of ['first', 'second']) await store.acquire(key, 'a', TTL_MS);
    for (const key of ['first', 'second']) await store.release(key, 'a');
    server.once('begin_with_lock', new Error('read ECONNRESET'));
    expect(await store.acquire('third', 'a', TTL_MS)).toMatchObject({ acquired: true });
    expect(server.connections.map(({ isEnded }) => isEnded)).toEqual([false, true, true, false]);
  });

  it('opens no more than `connections` for locks, and none after it is closed', async () => {
    for (const key of ['first', 'second']) await store.acquire(key, 'a', TTL_MS);
    await expect(store.acquire('third', 'a', TTL_MS)).rejects.toThrow(LockUnavailableError);
    await store.release('first', 'a');
    const answer = server.delay('begin_with_lock');
    const attempt = store.acquire('third', 'a', TTL_MS).catch((error: unknown) => error);
    await server.settle();
    await store.close();
    answer([]);
    expect(await attempt).toBeInstanceOf(LockUnavailableError);
    expect(server.connections.map(({ isEnded }) => isEnded)).toEqual([true, true, true]);
  });

  it.each([
    { outcome: 'is held elsewhere', statement: 'begin_with_lock', reply: [{ locked: 'f' }] },
    { outcome: 'is kept after a release', statement: 'write_token', reply: [{ kept_ms: '5' }] },
  ] as const)('ends the transaction, and reuses its connection, if the key $outcome', async ({ statement, reply }) => {
    server.once(statement, reply);
    expect(await store.acquire('k', 'a', TTL_MS)).toMatchObject({ acquired: false });
    expect(server.lastStatement).toBe('commit');
    expect(await store.acquire('k', 'b', TTL_MS)).toMatchObject({ acquired: true });
    expect(server.connections).toHaveLength(2);
  });

  it.each([
    { step: 'check', statement: 'find_blocked_commits', reply: [{}] },
    { step: 'lock', statement: 'begin_with_lock', reply: CANCELED },
    { step: 'token', statement: 'write_token', reply: CANCELED },
  ] as const)(
    'ends a connection whose $step has failed, and can open others in its place',
    async ({ statement, reply }) => {
      server.once(statement, reply);
      await expect(store.acquire('k', 'a', TTL_MS)).rejects.toThrow(LockUnavailableError);
      expect(server.connection.isEnded).toBe(true);
      for (const key of ['k', 'other']) expect(await store.acquire(key, 'a', TTL_MS)).toMatchObject({ acquired: true });
    },
  );

  it('ends its connections without a lock when it loses its own, because they may lead to an old primary', async () => {
    for (const key of ['held', 'released']) await store.acquire(key, 'a', TTL_MS);
    await store.release('released', 'a');
    server.connections[0]!.emit('end');
    expect(server.connections.map(({ isEnded }) => isEnded)).toEqual([true, false, true]);
  });

  it('reuses an open connection, whenever another one ends around its release', async () => {
    for (let steps = 0; steps < 20; steps++) {
      server = new ScriptedServer();
      store = await server.openTransactionStore();
      for (const key of ['open', 'ending']) await store.acquire(key, 'a', TTL_MS);
      await store.release('open', 'a');
      const released = store.release('ending', 'a').catch(() => undefined);
      for (let step = 0; step < steps; step++) await Promise.resolve();
      server.connection.emit('end');
      await released;
      expect(await store.acquire('k', 'a', TTL_MS)).toMatchObject({ acquired: true });
      expect(server.connections).toHaveLength(3);
    }
  });

  it('grants nothing while its own connection is down, because the server has not been checked', async () => {
    server.always('server_info', [{ standby: 't' }]);
    server.connection.emit('end');
    expect(await server.outcomeOf(store.acquire('k', 'a', TTL_MS))).toBeInstanceOf(LockUnavailableError);
  });

  it('records that a key is kept before it releases it', async () => {
    await store.acquire('k', 'a', TTL_MS);
    await store.release('k', 'a', 1234);
    expect(server.received('keep')).toContainEqual(expect.arrayContaining([1234]));
    expect(server.lastStatement).toBe('commit');
  });

  it('reads on the connection of a lock, because the pool of the proxy may have no other backend', async () => {
    await store.acquire('k', 'a', TTL_MS);
    server.always('lock_is_done', (client) => (client === server.connection ? [{}] : CANCELED));
    expect(await store.isDone('other', 'work')).toBe(true);
  });

  it('answers reads after the connection of a lock was lost', async () => {
    await store.acquire('k', 'a', TTL_MS);
    server.connection.emit('end');
    expect(await store.isDone('other', 'work')).toBe(false);
  });

  it('sends no read through the transaction of a released lock, because its commit would take that again', async () => {
    await store.acquire('k', 'a', TTL_MS);
    await store.release('k', 'a');
    await store.isDone('other', 'work');
    expect(server.received('commit_with_lock')).toHaveLength(1);
  });

  it('rejects a read that has failed', async () => {
    server.once('lock_is_done', CANCELED);
    await expect(store.isDone('k', 'work')).rejects.toThrow(LockUnavailableError);
  });

  it('lets another backend answer on a connection without a lock', async () => {
    await store.acquire('k', 'a', TTL_MS);
    await store.release('k', 'a');
    const { connection } = server;
    server.always('lock_ping', [{ pid: '999' }]);
    await server.runtime.advance(HEARTBEAT_MS);
    expect(connection.isEnded).toBe(false);
  });

  it('grants nothing on a connection whose proxy has moved to a promoted standby', async () => {
    server.always('find_promotion', [{ last_commit: '' }]);
    server.always('begin_with_lock', ({ pid }) => [{ locked: 't', pid, last_commit: '1000' }]);
    await expect(store.acquire('k', 'a', TTL_MS)).rejects.toThrow(LockUnavailableError);
    server.always('find_promotion', [{ last_commit: '1000', now: '2000' }]);
    expect(await store.acquire('k', 'a', TTL_MS)).toMatchObject({ acquired: true });
  });
});

describe('A renewal with a longer ttl', () => {
  const limitFor = (ttlMs: number): unknown =>
    expect.stringContaining(`idle_in_transaction_session_timeout = ${ttlMs + HEARTBEAT_MS + TIMEOUT_MS};`);
  beforeEach(() => store.acquire('k', 'a', TTL_MS));

  it('makes the server keep the transaction for the longest lease, also after a commit', async () => {
    await Promise.all([store.renew('k', 'a', 2 * LONG_TTL_MS), store.renew('k', 'a', LONG_TTL_MS)]);
    await store.markDone('k', 'a', 'work', TTL_MS);
    expect(server.textsOf('set_limits')).toEqual([limitFor(2 * LONG_TTL_MS)]);
    expect(server.textsOf('commit_with_lock')).toEqual([expect.any(String), limitFor(2 * LONG_TTL_MS)]);
  });

  it('loses the lock if the server refuses that', async () => {
    const onLoss = jest.fn();
    store.onLoss('k', 'a', onLoss);
    server.once('set_limits', CANCELED);
    await expect(store.renew('k', 'a', LONG_TTL_MS)).rejects.toThrow(LockUnavailableError);
    expect(onLoss).toHaveBeenCalledTimes(1);
  });
});

describe('A renewal that a synchronous standby has to confirm', () => {
  it('does not take its lock again if that is released during its write to a locked table', async () => {
    await store.acquire('k', 'a', TTL_MS);
    server.always('lock_ping', ({ pid }) => [{ pid, synchronous: 't' }]);
    const answer = server.delay('commit_a_write');
    const renewed = store.renew('k', 'a', TTL_MS);
    await server.settle();
    const commits = server.received('commit_with_lock').length;
    const released = store.release('k', 'a');
    answer(LOCK_TIMEOUT);
    expect(await Promise.all([renewed, released])).toEqual([false, true]);
    expect(server.received('commit_with_lock')).toHaveLength(commits);
  });
});
