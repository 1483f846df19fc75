import { describe, expect, it } from '@jest/globals';
import { Redis } from 'ioredis';
import { once } from 'node:events';
import { connectRedis } from '../../../../lib/stores/redis/connect-redis.js';
import type { RedisNodeEntry } from '../../../../lib/stores/redis/redis-client.js';
import { eventually } from '../../../support/eventually.js';
import { onTestFinished } from '../../../support/on-test-finished.js';
import { RedisServer } from '../../../support/servers/redis-server.js';

async function startServer(...args: string[]): Promise<string> {
  const server = await RedisServer.start({ args });
  onTestFinished(() => server.stop());
  return server.url;
}

async function open(node: RedisNodeEntry, log: string[] = []) {
  const store = await connectRedis({ nodes: [node], ttlMs: 30_000, nodeTimeout: '20s', log: (line) => log.push(line) });
  onTestFinished(() => store.close());
  return store;
}

describe('The Redis store', () => {
  it('grants locks on a server without INFO', async () => {
    const store = await open(await startServer('--rename-command', 'INFO', 'hidden'));
    await eventually(async () => expect(await store.acquire('k', 'o', 30_000)).toMatchObject({ acquired: true }));
  });

  it('logs nothing when the application closes its own client, and gives that as the reason of later failures', async () => {
    const client = new Redis(await startServer());
    const log: string[] = [];
    const store = await open(client, log);
    await Promise.all([once(client, 'end'), client.quit()]);
    expect(log).toEqual([]);
    await expect(store.acquire('k', 'o', 30_000)).rejects.toThrow('this client has ended');
  });

  it.each([
    ['is out of range', ['--databases', '1'], 'ERR DB index is out of range'],
    ['needs a missing permission', ['--user', 'default', 'on', 'nopass', '~*', '&*', '+@all', '-select'], 'NOPERM'],
    ['needs a missing command', ['--rename-command', 'SELECT', 'hidden'], 'ERR unknown command'],
  ])('logs that its locks are in database 0 if the database of the URL %s', async (_, args, reason) => {
    const url = await startServer(...args);
    const log: string[] = [];
    const store = await open(`${url}/1`, log);
    expect(await store.acquire('k', 'o', 30_000)).toMatchObject({ acquired: true });
    // An instance that follows the advice shares the locks, and logs nothing.
    expect(await (await open(url, log)).acquire('k', 'other', 30_000)).toMatchObject({ acquired: false });
    expect(log).toEqual([expect.stringContaining(`refuses database 1, so its locks are in database 0: ${reason}`)]);
  });

  it('opens with a client that throws instead of rejecting', async () => {
    const client = new Redis(await startServer());
    onTestFinished(() => client.disconnect());
    client.script = () => {
      throw new TypeError('Unsupported command');
    };
    expect(await (await open(client)).acquire('k', 'o', 30_000)).toMatchObject({ acquired: true });
  });

  it('refuses ioredis-mock, and names the testing module', async () => {
    const mock = { evalsha: () => undefined, context: {}, customCommands: {} };
    await expect(open(mock)).rejects.toThrow('LockingTestingModule');
  });
});
