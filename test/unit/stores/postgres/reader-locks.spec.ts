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

  it('stops keeping readers away after its time, also if the statement for that fails', async () => {
    server.once('lock_announce_writer', [{ announced: 't' }]);
    await attemptInVain();
    server.once('lock_stop_announcing', CANCELED);
    await server.runtime.advance(WAITING_WRITER_MS);
    expect(await store.shared.acquire('k', 'reader', TTL_MS)).toMatchObject({ acquired: true });
  });
});

describe('A reader', () => {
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
    for (const reply of [LOCK_TIMEOUT, [], [{ ended_at: null }], [{ ended_at: '99' }]]) {
      server.once('lock_find_end', reply);
      await notify();
    }
    expect(onLoss).not.toHaveBeenCalled();
    server.once('lock_find_end', [{ ended_at: '100' }]);
    await notify();
    expect(onLoss.mock.calls).toEqual([['taken']]);
  });
});
