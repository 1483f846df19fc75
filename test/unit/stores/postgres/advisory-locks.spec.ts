import { beforeEach, describe, expect, it, jest } from '@jest/globals';
import { LockUnavailableError } from '../../../../lib/common/errors.js';
import type { PostgresStore } from '../../../../lib/stores/postgres/postgres.store.js';
import { lockId, sqlNames } from '../../../../lib/stores/postgres/sql/schema.js';
import type { TurnTakingStore } from '../../../../lib/stores/support/turn-taking.js';
import { CANCELED, LOCK_TIMEOUT, RECONNECT_MS, ScriptedServer, TIMEOUT_MS, TTL_MS } from './scripted-server.js';

const NAMES = sqlNames();
const ID = lockId('k');

let server: ScriptedServer;
let store: PostgresStore;
beforeEach(async () => {
  server = new ScriptedServer();
  store = await server.openStore();
});

describe('A release by force', () => {
  const onLoss = jest.fn();
  beforeEach(async () => {
    await store.acquire('k', 'a', TTL_MS);
    store.onLoss('k', 'a', onLoss.mockClear());
    server.always('lock_find_ended', [{ id: ID.lock }]);
  });

  async function notifyHolder(): Promise<void> {
    server.connection.emit('notification', { channel: NAMES.forced, payload: ID.lock });
    await server.settle();
  }

  it('is reported, and frees the key, also if the first statement for that fails', async () => {
    server.once('lock_release', CANCELED);
    await notifyHolder();
    expect(onLoss.mock.calls).toEqual([['taken']]);
    expect(server.received('lock_undo')).toEqual([[ID.lock]]);
  });

  it('is listened for on each session', async () => {
    server.connection.emit('end');
    await server.runtime.advance(RECONNECT_MS);
    expect(server.received('listen_for_force_releases')).toHaveLength(2);
  });

  it('is not caused by a notification alone', async () => {
    server.once('lock_find_ended', []);
    await notifyHolder();
    expect(onLoss).not.toHaveBeenCalled();
  });

  it('takes effect with the next notification if the holder could not read the row', async () => {
    server.once('lock_find_ended', LOCK_TIMEOUT);
    await notifyHolder();
    expect(onLoss).not.toHaveBeenCalled();
    await notifyHolder();
    expect(onLoss.mock.calls).toEqual([['taken']]);
  });
});

describe('Releasing the lock of another session by force', () => {
  beforeEach(() => server.always('lock_notify_holder', [{ pid: '42' }]));

  it('notifies that session with pauses, and fails if it has not responded after `timeout`', async () => {
    const onError = jest.fn();
    store.forceRelease('k').catch(onError);
    await server.settle();
    await server.runtime.advance(TIMEOUT_MS / 2);
    expect(onError).not.toHaveBeenCalled();
    await server.runtime.advance(2 * TIMEOUT_MS);
    expect(onError).toHaveBeenCalledWith(expect.any(LockUnavailableError));
    expect(server.received('lock_notify_holder').at(-1)).toEqual([ID.lock, 42]);
  });

  it('touches no reader and no other holder if the expected owner does not have the key', async () => {
    server.always('lock_end_readers', [{}]);
    server.always('lock_notify_holder', []);
    expect(await store.forceRelease('k', 'a')).toBe(false);
    expect(server.received('lock_notify_holder')).toEqual([]);
  });
});

describe('A release that passes the key on', () => {
  const passOn = (keepForMs: number, acquireNext: () => void): Promise<boolean> =>
    (store as TurnTakingStore).release('k', 'a', keepForMs, { needsCount: false, acquireNext });
  beforeEach(() => store.acquire('k', 'a', TTL_MS));

  it('frees the key if the next call attempts another one, and later attempts release nothing', async () => {
    await passOn(0, () => void store.acquire('other', 'b', TTL_MS));
    await server.settle();
    expect(await store.acquire('k', 'b', TTL_MS)).toMatchObject({ acquired: true });
    expect(server.received('lock_release')).toHaveLength(1);
    expect(server.received('lock_pass_on')).toEqual([]);
  });

  it('keeps the key instead if it has to be kept', async () => {
    await passOn(TTL_MS, () => undefined);
    expect(server.received('lock_release_keeping')).toHaveLength(1);
  });
});

describe('A failed release', () => {
  it.each([
    { error: LOCK_TIMEOUT, isKept: true },
    { error: CANCELED, isKept: false },
  ])('keeps the key in this process only if the session surely has its lock: $error', async ({ error, isKept }) => {
    await store.acquire('k', 'a', TTL_MS);
    server.once('lock_release_keeping', error);
    await expect(store.release('k', 'a', TTL_MS)).rejects.toThrow(LockUnavailableError);
    expect(await store.acquire('k', 'b', TTL_MS)).toMatchObject({ acquired: !isKept });
    expect(server.received('lock_undo')).toHaveLength(isKept ? 0 : 1);
  });

  it('is undone before a reservation of its key is sent, which would otherwise lose its lock', async () => {
    await store.acquire('k', 'a', TTL_MS);
    server.once('lock_release', CANCELED);
    const grant = { token: '8', permitted: 't', marked: 't' };
    server.once('lock_migrate', () => (server.received('lock_undo').length > 0 ? [grant] : []));
    const results = await Promise.allSettled([store.release('k', 'a'), store.reserve(1, 'k', 'b', TTL_MS, 8)]);
    expect(results).toMatchObject([{ status: 'rejected' }, { value: true }]);
  });

  it('is not taken for a missing right to count the waiters', async () => {
    const release = (): Promise<boolean> => (store as TurnTakingStore).release('k', 'a', 0, { needsCount: true });
    await store.acquire('k', 'a', TTL_MS);
    server.once('lock_release_counting', CANCELED);
    await expect(release()).rejects.toThrow(LockUnavailableError);
    await store.acquire('k', 'a', TTL_MS);
    await release();
    expect(server.received('lock_release_counting')).toHaveLength(2);
  });
});

describe('The mark of a lock that only Postgres has', () => {
  const ERRORS = [
    { error: LOCK_TIMEOUT, endsSession: false },
    { error: CANCELED, endsSession: true },
  ];

  it.each(ERRORS)('ends with the session if a failed attempt may have set it: $error', async (expected) => {
    server.once('lock_acquire_in_state', expected.error);
    await expect(store.acquireInState('POSTGRES', 'k', 'a', TTL_MS)).rejects.toThrow(LockUnavailableError);
    expect(server.connection.isEnded).toBe(expected.endsSession);
  });

  it.each(ERRORS)('ends with the session if a failed renewal may have set it: $error', async (expected) => {
    await store.acquire('k', 'a', TTL_MS);
    server.once('lock_mark_postgres_only', expected.error);
    await expect(store.renewAs('k', 'a', TTL_MS, true)).rejects.toThrow(LockUnavailableError);
    expect(server.connection.isEnded).toBe(expected.endsSession);
  });

  it('ends with the session if it could not be removed', async () => {
    await store.acquireInState('POSTGRES', 'k', 'a', TTL_MS);
    server.once('lock_unmark_postgres_only', CANCELED);
    await expect(store.renewAs('k', 'a', TTL_MS, false)).rejects.toThrow(LockUnavailableError);
    expect(server.connection.isEnded).toBe(true);
  });

  it('stays from the renewal that has set it until the release', async () => {
    await store.acquire('k', 'a', TTL_MS);
    await store.renewAs('k', 'a', TTL_MS, true);
    await store.release('k', 'a');
    expect(server.received('lock_unmark_postgres_only')).toEqual([]);
    expect(server.received('lock_release')).toEqual([[ID.lock, ID.waiters, true]]);
  });

  it('can not be set during a change to REDIS, so the attempt reports another state', async () => {
    server.once('lock_acquire_in_state', [{ permitted: 't', marked: 'f' }]);
    expect(await store.acquireInState('POSTGRES', 'k', 'a', TTL_MS)).toBeUndefined();
  });

  it('is removed only by the release if that comes during a renewal of a marked lock', async () => {
    await store.acquireInState('POSTGRES', 'k', 'a', TTL_MS);
    const answer = server.delay('lock_mark_postgres_only');
    const renewed = store.renewAs('k', 'a', TTL_MS, true);
    await server.settle();
    const released = store.release('k', 'a');
    answer([{ marked: 't' }]);
    await Promise.all([renewed, released]);
    await server.settle();
    expect(server.received('lock_release')).toEqual([[ID.lock, ID.waiters, true]]);
    expect(server.received('lock_unmark_postgres_only')).toEqual([]);
  });

  it('is not set again for a lock that was released while the renewal waited for an earlier one', async () => {
    await store.acquire('k', 'a', TTL_MS);
    const answer = server.delay('lock_mark_postgres_only');
    const renewals = [store.renewAs('k', 'a', TTL_MS, true), store.renewAs('k', 'a', TTL_MS, true)];
    await server.settle();
    const released = store.release('k', 'a');
    answer([{ marked: 't' }]);
    expect(await Promise.all([...renewals, released])).toEqual([false, false, true]);
    await server.settle();
    expect(server.received('lock_mark_postgres_only')).toHaveLength(1);
    expect(server.received('lock_unmark_postgres_only')).toHaveLength(1);
  });
});

describe('A listener for changes of the failover state', () => {
  it('can be added without a connection, and survives a failure to listen', async () => {
    server.connection.emit('end');
    store.onStateChange(() => undefined);
    server.once('listen_for_state_changes', CANCELED);
    await server.runtime.advance(RECONNECT_MS);
    expect(server.received('listen_for_state_changes')).toHaveLength(1);
    expect(await store.acquire('k', 'a', TTL_MS)).toMatchObject({ acquired: true });
  });
});

describe('A waiter', () => {
  it('that begins without a connection shows itself to the next session, and is woken', async () => {
    const wake = jest.fn();
    server.connection.emit('end');
    store.onRelease('k', wake);
    await server.runtime.advance(RECONNECT_MS);
    expect(server.received('lock_start_waiting')).toEqual([[ID.waiters]]);
    expect(wake).toHaveBeenCalledTimes(1);
  });

  it('is still shown and woken after another waiter for the key has left', async () => {
    const wake = jest.fn();
    const unsubscribe = store.onRelease('k', () => undefined);
    store.onRelease('k', wake);
    await server.settle();
    unsubscribe();
    wake.mockClear();
    server.connection.emit('notification', { channel: NAMES.releases, payload: ID.lock });
    await server.settle();
    expect(wake).toHaveBeenCalledTimes(1);
    expect(server.received('lock_stop_waiting')).toEqual([]);
  });

  it('leaves no lock behind if it ends before it is shown, and the next one shows itself again', async () => {
    store.onRelease('k', () => undefined)();
    await server.settle();
    expect(server.received('lock_stop_waiting')).toHaveLength(1);
    store.onRelease('k', () => undefined);
    await server.settle();
    expect(server.received('lock_start_waiting')).toHaveLength(2);
  });

  it('listens for releases if that has failed for an earlier waiter', async () => {
    server.once('listen_for_releases', CANCELED);
    for (const key of ['first', 'second', 'third']) {
      store.onRelease(key, () => undefined);
      await server.settle();
    }
    expect(server.received('listen_for_releases')).toHaveLength(2);
  });

  it.each([
    { refusals: 1, tries: 2, stops: 1 },
    { refusals: 3, tries: 3, stops: 0 },
  ])('tries $tries times to show itself after $refusals refusals', async ({ refusals, tries, stops }) => {
    for (let count = 0; count < refusals; count++) server.once('lock_start_waiting', [{ locked: 'f' }]);
    const unsubscribe = store.onRelease('k', () => undefined);
    await server.settle();
    unsubscribe();
    await server.settle();
    expect(server.received('lock_start_waiting')).toHaveLength(tries);
    expect(server.received('lock_stop_waiting')).toHaveLength(stops);
  });
});
