import { beforeEach, describe, expect, it, jest } from '@jest/globals';
import { WAITING_WRITER_MS, type QueueEntry } from '../../../../lib/stores/lock-store.js';
import type { PostgresStore } from '../../../../lib/stores/postgres/postgres.store.js';
import { lockId, sqlNames } from '../../../../lib/stores/postgres/sql/schema.js';
import { CANCELED, LOCK_TIMEOUT, ScriptedServer, TTL_MS } from './scripted-server.js';

const { lock } = lockId('k');

let server: ScriptedServer;
let store: PostgresStore;
beforeEach(async () => {
  server = new ScriptedServer();
  store = await server.openStore();
});

describe('A writer that waits', () => {
  async function attemptInVain(): Promise<void> {
    server.once('lock_acquire', []);
    await store.acquire('k', 'writer', TTL_MS, {} as QueueEntry);
    await server.settle();
  }

  it('lets readers in again if it has given up before its announcement was answered', async () => {
    const answer = server.delay('lock_announce_writer');
    await attemptInVain();
    store.shared.withdrawWriter!('k', 'writer');
    answer([{ announced: 't' }]);
    await server.settle();
    expect(server.received('lock_stop_announcing')).toEqual([[lock, true]]);
  });

  it('announces itself with its next attempt if another session has kept the readers away', async () => {
    server.once('lock_announce_writer', [{ announced: 'f' }]);
    await attemptInVain();
    server.once('lock_announce_writer', [{ announced: 't' }]);
    await attemptInVain();
    expect(await store.shared.acquire('k', 'reader', TTL_MS)).toEqual({ acquired: false, shared: true });
    expect(server.received('lock_stop_announcing')).toEqual([]);
  });

  it('keeps readers away for its whole time after each attempt, with one lock on the server', async () => {
    server.always('lock_announce_writer', [{ announced: 't' }]);
    for (let attempts = 0; attempts < 3; attempts++) {
      await attemptInVain();
      await server.runtime.advance(WAITING_WRITER_MS - 1);
      expect(await store.shared.acquire('k', 'reader', TTL_MS)).toMatchObject({ acquired: false });
    }
    expect(server.received('lock_announce_writer')).toHaveLength(1);
  });

  it.each<{ event: string; end: () => unknown; stops: number }>([
    { event: 'gets the key', end: () => store.acquire('k', 'writer', TTL_MS, {} as QueueEntry), stops: 1 },
    { event: 'gives up', end: () => store.shared.withdrawWriter!('k', 'writer'), stops: 1 },
    { event: 'loses its session', end: () => server.connection.emit('end'), stops: 0 },
  ])('lets readers in at once, and only once, when it $event', async ({ end, stops }) => {
    server.once('lock_announce_writer', [{ announced: 't' }]);
    await attemptInVain();
    await end();
    await store.release('k', 'writer').catch(() => undefined);
    expect(await server.outcomeOf(store.shared.acquire('k', 'reader', TTL_MS))).toMatchObject({ acquired: true });
    await server.runtime.advance(WAITING_WRITER_MS);
    expect(server.received('lock_stop_announcing')).toHaveLength(stops);
  });

  it('can give up in a listener for the loss of the connection', async () => {
    server.once('lock_announce_writer', [{ announced: 't' }]);
    await attemptInVain();
    const giveUp = jest.fn(() => store.shared.withdrawWriter!('k', 'writer'));
    store.observe({ nodeDown: giveUp, nodeUp: () => undefined, failoverStateChanged: () => undefined });
    server.connection.emit('end');
    expect(giveUp).toHaveReturnedTimes(1);
  });

  it('is announced only once if it attempts again before the answer', async () => {
    server.always('lock_announce_writer', [{ announced: 't' }]);
    server.always('lock_acquire', []);
    await Promise.all(['a', 'b', 'c'].map((owner) => store.acquire('k', owner, TTL_MS, {} as QueueEntry)));
    await server.settle();
    expect(server.received('lock_announce_writer')).toHaveLength(1);
  });

  it('is not affected when a writer for another key gives up', async () => {
    server.once('lock_announce_writer', [{ announced: 't' }]);
    await attemptInVain();
    store.shared.withdrawWriter!('other', 'writer');
    expect(await store.shared.acquire('k', 'reader', TTL_MS)).toMatchObject({ acquired: false });
  });

  it('stops keeping readers away after its time, also if the statement for that fails', async () => {
    server.once('lock_announce_writer', [{ announced: 't' }]);
    await attemptInVain();
    server.once('lock_stop_announcing', CANCELED);
    await server.runtime.advance(WAITING_WRITER_MS);
    expect(await store.shared.acquire('k', 'reader', TTL_MS)).toMatchObject({ acquired: true });
  });
});

describe('A reader', () => {
  it('keeps the writers of this process out until the last reader has ended', async () => {
    for (const owner of ['a', 'b']) await store.shared.acquire('k', owner, TTL_MS);
    await store.shared.release('k', 'a');
    expect(await store.acquire('k', 'writer', TTL_MS)).toMatchObject({ acquired: false });
    await store.shared.release('k', 'b');
    expect(await store.acquire('k', 'writer', TTL_MS)).toMatchObject({ acquired: true });
  });

  it('wakes the writers of this process when the last one has ended', async () => {
    for (const owner of ['a', 'b']) await store.shared.acquire('k', owner, TTL_MS);
    const wake = jest.fn();
    store.onRelease('k', wake);
    await server.settle();
    wake.mockClear();
    await store.shared.release('k', 'a');
    expect(wake).not.toHaveBeenCalled();
    await store.shared.release('k', 'b');
    expect(wake).toHaveBeenCalledTimes(1);
  });

  it('is refused by a writer of this process until the lease of that writer has ended', async () => {
    await store.acquire('k', 'writer', TTL_MS);
    const onLoss = jest.fn();
    store.onLoss('k', 'writer', onLoss);
    expect(await store.shared.acquire('k', 'a', TTL_MS)).toMatchObject({ acquired: false });
    server.runtime.pause(TTL_MS);
    expect(await store.shared.acquire('k', 'a', TTL_MS)).toMatchObject({ acquired: true });
    expect(onLoss).toHaveBeenCalledTimes(1);
  });

  it('keeps no writer out after its session was lost', async () => {
    await store.shared.acquire('k', 'a', TTL_MS);
    server.connection.emit('end');
    expect(await server.outcomeOf(store.acquire('k', 'writer', TTL_MS))).toMatchObject({ acquired: true });
  });

  it('keeps its lock when the attempt of another reader times out at a locked table', async () => {
    await store.shared.acquire('k', 'a', TTL_MS);
    server.once('lock_acquire_shared', LOCK_TIMEOUT);
    await server.outcomeOf(store.shared.acquire('k', 'b', TTL_MS));
    expect(await store.shared.renew('k', 'a', TTL_MS)).toBe(true);
  });

  it('ends the session if the lock of its failed attempt could not be undone', async () => {
    const { connection } = server;
    server.once('lock_acquire_shared', CANCELED);
    server.once('lock_undo_shared', CANCELED);
    await server.outcomeOf(store.shared.acquire('k', 'a', TTL_MS));
    expect(connection.isEnded).toBe(true);
  });

  it('is released by force only if the row says that its lock has ended', async () => {
    server.once('lock_acquire_shared', [{ token: '100' }]);
    await store.shared.acquire('k', 'a', TTL_MS);
    const onLoss = jest.fn();
    store.shared.onLoss!('k', 'a', onLoss);
    const notify = async (): Promise<void> => {
      server.connection.emit('notification', { channel: sqlNames().forced, payload: lock });
      await server.settle();
    };
    for (const reply of [LOCK_TIMEOUT, [], [{ id: lock, ended_at: '99' }]]) {
      server.once('lock_find_ended', reply);
      await notify();
    }
    expect(onLoss).not.toHaveBeenCalled();
    server.once('lock_find_ended', [{ id: lock, ended_at: '100' }]);
    await notify();
    expect(onLoss.mock.calls).toEqual([['taken']]);
  });
});
