import { describe, expect, it } from '@jest/globals';
import { LockManager, MemoryStore, WithLock } from 'nestjs-fenced-lock';
import { toLockSettings } from '../../../lib/locks/lock.options.js';
import { toEtcdSettings } from '../../../lib/stores/etcd/etcd.options.js';
import { toPostgresSettings } from '../../../lib/stores/postgres/postgres.options.js';
import { checkNodes, checkReplicas } from '../../../lib/stores/redis/connect-redis.js';
import { toZooKeeperSettings } from '../../../lib/stores/zookeeper/zookeeper.options.js';

describe('A value from an environment variable', () => {
  const text = '3' as never;
  const method = { value: async (): Promise<void> => undefined };

  it.each<[string, () => unknown]>([
    ['slots', () => toLockSettings({ slots: text })],
    ['maxWaiting', () => toLockSettings({ maxWaiting: text })],
    ['catchUp.attempts', () => WithLock('job', { catchUp: { within: '1d', attempts: text } })({}, 'run', method)],
    [
      'connections',
      () => toPostgresSettings({ connection: 'postgres://db/app', mode: 'transaction', connections: text }),
    ],
    ['replicas', () => checkReplicas(text)],
    ['limit', () => new LockManager(new MemoryStore()).list({ limit: text })],
  ])('is refused as text in %s', async (option, use) => {
    await expect(async () => use()).rejects.toThrow(`Invalid ${option} "3": it is text. Convert it with Number(…).`);
  });

  it('is refused with advice about .env if it is not set', () => {
    expect(() => toLockSettings({ slots: Number(undefined) })).toThrow(/^Invalid slots NaN: give a whole.*--env-file/);
  });

  it.each<[string, () => unknown]>([
    ['Redis', () => checkNodes('redis://:secret@a,'.split(','))],
    ['etcd', () => toEtcdSettings({ endpoints: 'http://a:2379, ,http://b:2379'.split(',') })],
    ['ZooKeeper', () => toZooKeeperSettings({ endpoints: 'a:2181,' })],
  ])('is refused for the empty entry in a list of %s servers', (_, use) => {
    expect(use).toThrow(/^Invalid \w+ "…": entry 2 is empty/);
  });
});
