import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import type { Lock } from '../../../lib/locks/lock.js';
import { PostgresFixture } from '../../stores/fencing/postgres-fixture.js';
import { ChildProcess } from '../../support/processes/child-process.js';
import type { RedisServer } from '../../support/servers/redis-server.js';
import { RedisFixture, urls } from '../../support/servers/redis-fixture.js';
import { type Guard, PostgresAccount } from './accounts.js';

const lab = new RedisFixture();
let redis: RedisServer;
let database: PostgresFixture;

beforeAll(async () => {
  [redis] = (await lab.start(1)) as [RedisServer];
  database = await PostgresFixture.start();
}, 60_000);
afterAll(async () => {
  await database.stop();
  await lab.end();
});

describe('A holder that is paused between its last check of the lock and its write', () => {
  let key: string;
  let holder: ChildProcess;
  let token: number;
  let account: PostgresAccount;

  beforeEach(() => {
    key = lab.key('account');
  });
  afterEach(async () => {
    await holder.kill();
    await lab.reset();
  });

  /** Starts a process that holds the lock, reads the account and checks the lock, and then pauses it. */
  const pauseHolder = async (guard: Guard, how: 'two-steps' | 'one-transaction'): Promise<void> => {
    account = new PostgresAccount(database.pool, key, guard);
    await account.open();
    holder = await ChildProcess.start(new URL('./fixtures/account-holder.ts', import.meta.url), {
      args: [redis.url, database.server.url, key, guard],
    });
    ({ token } = await holder.next<{ token: number }>(({ token }) => token > 0));
    holder.send({ type: how });
    await holder.next<{ type: string }>(({ type }) => type === 'read');
    holder.freeze();
  };

  /** Waits until the lease is over, and acquires the lock. */
  const acquireNext = async (): Promise<Lock> => {
    const lock = await (await lab.createManager({ nodes: urls([redis]) })).acquire(key, { wait: '60s', ttl: '60s' });
    expect(lock.fencingToken).toBeGreaterThan(token);
    return lock;
  };

  /** Ends the pause, and returns the result of the write. */
  const resumeHolder = (): Promise<object> => {
    holder.send({ type: 'write' });
    holder.thaw();
    return holder.next<{ type: string }>(({ type }) => type === 'done');
  };

  it('overwrites the update of the next holder if the account has no guard', async () => {
    await pauseHolder('none', 'two-steps');
    const { fencingToken } = await acquireNext();
    const balance = await account.read(fencingToken);
    expect(await account.write(fencingToken, balance + 1)).toBe(true);

    expect(await resumeHolder()).toMatchObject({ result: true });
    expect(await account.balance()).toBe(1); // of two additions that both succeeded
  });

  describe('if only the write checks the token', () => {
    it('is refused after a write of the next holder', async () => {
      await pauseHolder('write-check', 'two-steps');
      const { fencingToken } = await acquireNext();
      const balance = await account.read(fencingToken);
      expect(await account.write(fencingToken, balance + 1)).toBe(true);

      expect(await resumeHolder()).toMatchObject({ result: false });
      expect(await account.balance()).toBe(1);
    });

    it('loses an update if the next holder has only read', async () => {
      await pauseHolder('write-check', 'two-steps');
      const { fencingToken } = await acquireNext();
      const balance = await account.read(fencingToken);

      expect(await resumeHolder()).toMatchObject({ result: true });
      expect(await account.write(fencingToken, balance + 1)).toBe(true);
      expect(await account.balance()).toBe(1); // of two additions that both succeeded
    });
  });

  describe('if each transaction claims the account first', () => {
    it.each(['has only read', 'has written'])(
      'is refused if the next holder %s, so no update is lost',
      async (progress) => {
        await pauseHolder('claim', 'two-steps');
        const { fencingToken } = await acquireNext();
        const balance = await account.read(fencingToken);
        if (progress === 'has written') await account.write(fencingToken, balance + 1);

        expect(await resumeHolder()).toMatchObject({ code: 'STALE_TOKEN' });
        if (progress === 'has only read') await account.write(fencingToken, balance + 1);
        expect(await account.balance()).toBe(1); // of one addition that succeeded, and one that was refused
      },
    );

    it('can write if the next holder has not started, so no update is lost', async () => {
      await pauseHolder('claim', 'two-steps');
      const { fencingToken } = await acquireNext();
      expect(await resumeHolder()).toMatchObject({ result: true });
      await account.add(fencingToken);
      expect(await account.balance()).toBe(2);
    });

    it('blocks the next holder during its own transaction, so no update is lost', async () => {
      await pauseHolder('claim', 'one-transaction');
      const { fencingToken } = await acquireNext();
      const addition = account.add(fencingToken);
      await database.waiting();
      expect(await resumeHolder()).not.toHaveProperty('code');
      await addition;
      expect(await account.balance()).toBe(2);
    });

    it('is rolled back by the server if it stays paused, so no update is lost', async () => {
      await pauseHolder('claim', 'one-transaction');
      const { fencingToken } = await acquireNext();
      await account.add(fencingToken);

      expect(await resumeHolder()).toMatchObject({
        message: expect.stringMatching(/idle-in-transaction|terminat|queryable/),
      });
      expect(await account.balance()).toBe(1);
    });
  });
});
