import { beforeEach, describe, expect, it } from '@jest/globals';
import type { LockOptions } from '../../../../lib/locks/lock.options.js';
import { LockManager } from '../../../../lib/manager/lock-manager.js';
import { CANCELED, HEARTBEAT_MS, ScriptedServer, TIMEOUT_MS, type StatementName } from './scripted-server.js';

/** Within this time, a process that is not blocked notices the end of its session. */
const NOTICE_MS = HEARTBEAT_MS + TIMEOUT_MS;

interface Setup {
  readonly kind: string;
  readonly release: StatementName;
  readonly options?: LockOptions;
  readonly isTransaction?: true;
}

const SETUPS: Setup[] = [
  { kind: 'an exclusive lock', release: 'lock_release' },
  { kind: 'a lock with minHold', release: 'lock_release_keeping', options: { minHold: '1h' } },
  { kind: 'a shared lock', release: 'lock_release_shared', options: { mode: 'shared' } },
  { kind: 'a lock that is a transaction', release: 'commit', isTransaction: true },
];

describe.each(SETUPS)('A call with $kind, whose work blocks the event loop,', ({ release, options, isTransaction }) => {
  let server: ScriptedServer;
  let locks: LockManager;
  beforeEach(async () => {
    server = new ScriptedServer();
    const store = await (isTransaction ? server.openTransactionStore() : server.openStore());
    locks = new LockManager(store, {}, server.runtime);
  });

  const call = (work: () => unknown): Promise<string> =>
    locks.withLock('k', { ttl: '10m', ...options }, async () => {
      await work();
      return 'result';
    });

  /** The process sees that the connection is closed only after it has sent a statement of the release. */
  function closeAtRelease(): void {
    for (const statement of ['set_idle_limit', release] as const) {
      server.once(statement, (client) => {
        client.emit('end');
        return new Error('Connection terminated unexpectedly');
      });
    }
  }

  it('fails with a loss if the connection may have been closed long before the release', async () => {
    const work = (): void => {
      server.runtime.pause(NOTICE_MS + 1);
      closeAtRelease();
    };
    await expect(call(work)).rejects.toMatchObject({ code: 'LOCK_LOST', reason: 'disconnected', result: 'result' });
  });

  it('fails with a loss if an answer from before the block is read after it', async () => {
    const work = async (): Promise<void> => {
      const answer = server.delay('lock_ping');
      await server.runtime.advance(HEARTBEAT_MS);
      server.runtime.pause(NOTICE_MS + 1);
      answer([{ pid: server.connection.pid }]);
      await new Promise(setImmediate);
      closeAtRelease();
    };
    await expect(call(work)).rejects.toMatchObject({ code: 'LOCK_LOST', reason: 'disconnected' });
  });

  it('returns its result if the server has answered shortly before the release', async () => {
    const work = async (): Promise<void> => {
      await server.runtime.advance(10 * HEARTBEAT_MS);
      server.runtime.pause(NOTICE_MS);
      closeAtRelease();
    };
    expect(await call(work)).toBe('result');
  });

  it('returns its result if the server answers the release with an error', async () => {
    const work = (): void => {
      server.runtime.pause(NOTICE_MS + 1);
      server.once(release, CANCELED);
    };
    expect(await call(work)).toBe('result');
  });
});
