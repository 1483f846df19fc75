import { beforeEach, describe, expect, it, jest } from '@jest/globals';
import { LockUnavailableError } from '../../../../lib/common/errors.js';
import type { SharedLocks } from '../../../../lib/stores/lock-store.js';
import { CANCELED, LONG_TTL_MS, ScriptedServer, TTL_MS } from './scripted-server.js';

type Locks = Required<Pick<SharedLocks, 'acquire' | 'renew' | 'release' | 'onLoss'>>;

let server: ScriptedServer;
beforeEach(() => void (server = new ScriptedServer()));

const EXCLUSIVE = {
  kind: 'An exclusive lock of a session',
  open: (): Promise<Locks> => server.openStore(),
  attempt: 'lock_acquire',
  lastOfGrant: 'lock_acquire',
  release: 'lock_release',
} as const;
const SHARED = {
  kind: 'A shared lock',
  open: async (): Promise<Locks> => (await server.openStore()).shared as Locks,
  attempt: 'lock_acquire_shared',
  lastOfGrant: 'lock_acquire_shared',
  release: 'lock_release_shared',
} as const;
const TRANSACTION = {
  kind: 'A lock that is a transaction',
  open: (): Promise<Locks> => server.openTransactionStore(),
  attempt: 'begin_with_lock',
  lastOfGrant: 'commit_with_lock',
  release: 'commit',
} as const;

describe.each([EXCLUSIVE, SHARED, TRANSACTION])('$kind', ({ open, attempt, lastOfGrant, release }) => {
  it('is not held if the connection ends just after the server has granted it', async () => {
    for (let steps = 0; steps < 40; steps++) {
      server = new ScriptedServer();
      const locks = await open();
      const answer = server.delay(lastOfGrant);
      const result = Promise.allSettled([locks.acquire('k', 'a', TTL_MS)]);
      await server.settle();
      server.always(attempt, []);
      answer([{ token: '7', pid: server.connection.pid }]);
      for (let step = 0; step < steps; step++) await Promise.resolve();
      server.connection.emit('end');
      await server.outcomeOf(result);

      const onLoss = jest.fn();
      locks.onLoss('k', 'a', onLoss);
      expect(await locks.renew('k', 'a', TTL_MS)).toBe(false);
      expect(onLoss).toHaveBeenCalledTimes(1);
    }
  });

  it('is reported as lost and released when its lease ends', async () => {
    const locks = await open();
    await locks.acquire('k', 'a', TTL_MS);
    const onLoss = jest.fn();
    locks.onLoss('k', 'a', onLoss);
    const earlier = server.received(release).length;
    await server.runtime.advance(TTL_MS - 1);
    expect(onLoss).not.toHaveBeenCalled();
    await server.runtime.advance(1);
    expect(onLoss).toHaveBeenCalledTimes(1);
    expect(server.received(release)).toHaveLength(earlier + 1);
  });

  it('ends with its connection if the server refuses to release it after its lease', async () => {
    const locks = await open();
    await locks.acquire('k', 'a', TTL_MS);
    for (const statement of [release, 'lock_undo', 'lock_undo_shared'] as const) server.once(statement, CANCELED);
    await server.runtime.advance(TTL_MS);
    expect(server.connection.isEnded).toBe(true);
  });

  it('lasts for the ttl of its last renewal', async () => {
    const locks = await open();
    await locks.acquire('k', 'a', TTL_MS);
    const onLoss = jest.fn();
    locks.onLoss('k', 'a', onLoss);
    await locks.renew('k', 'a', 2 * TTL_MS);
    await server.runtime.advance(2 * TTL_MS - 1);
    expect(onLoss).not.toHaveBeenCalled();
    await server.runtime.advance(1);
    expect(onLoss).toHaveBeenCalledTimes(1);
  });

  it('is not renewed by an answer that arrives after its lease', async () => {
    const locks = await open();
    await locks.acquire('k', 'a', TTL_MS);
    const answer = server.delay('lock_ping');
    const renewed = locks.renew('k', 'a', TTL_MS);
    await server.settle();
    server.runtime.pause(TTL_MS);
    answer([{ pid: server.connection.pid }]);
    expect(await renewed).toBe(false);
    expect(await locks.release('k', 'a')).toBe(false);
  });

  it('is released only by its owner, and only once', async () => {
    const locks = await open();
    await locks.acquire('k', 'a', TTL_MS);
    const earlier = server.received(release).length;
    expect(await locks.release('k', 'b')).toBe(false);
    expect(await locks.release('k', 'a')).toBe(true);
    expect(await locks.release('k', 'a')).toBe(false);
    expect(server.received(release)).toHaveLength(earlier + 1);
  });

  it('is lost when another backend answers its renewal', async () => {
    const locks = await open();
    await locks.acquire('k', 'a', TTL_MS);
    const onLoss = jest.fn();
    locks.onLoss('k', 'a', onLoss);
    server.once('lock_ping', [{ pid: '999' }]);
    await expect(locks.renew('k', 'a', TTL_MS)).rejects.toThrow(LockUnavailableError);
    expect(onLoss).toHaveBeenCalledTimes(1);
  });
});

describe.each([EXCLUSIVE, SHARED])('$kind', ({ open, release }) => {
  it('is not granted if the server would end the idle session before the lease', async () => {
    const locks = await open();
    server.always('set_idle_limit', CANCELED);
    expect(await server.outcomeOf(locks.acquire('k', 'a', LONG_TTL_MS))).toBeInstanceOf(LockUnavailableError);
  });

  it('takes all other locks with it if its release shows that the session did not have it', async () => {
    const locks = await open();
    for (const key of ['k', 'other']) await locks.acquire(key, 'a', TTL_MS);
    const onLoss = jest.fn();
    locks.onLoss('other', 'a', onLoss);
    server.once(release, [{ released: 'f' }]);
    await expect(locks.release('k', 'a')).rejects.toThrow(LockUnavailableError);
    expect(onLoss).toHaveBeenCalledTimes(1);
  });
});
