import { describe, expect, it } from '@jest/globals';
import { Redis } from 'ioredis';
import { setTimeout as sleep } from 'node:timers/promises';
import * as today from '../../../lib/index.js';
import { onTestFinished } from '../../support/on-test-finished.js';
import { RedisReplicas } from '../../support/servers/redis-replicas.js';
import { COMPARED_RELEASES, loadRelease } from '../../support/releases.js';

describe.each(COMPARED_RELEASES)("An instance of %s beside today's code", (release) => {
  it('shares a key with waiters whose messages come from a replica', async () => {
    const group = await RedisReplicas.start();
    onTestFinished(() => group.stop());
    /** The primary doesn't count these subscribers, as after a switchover. */
    const listeningOnReplica = (): Redis => {
      const client = new Redis(group.url);
      client.duplicate = (options) => new Redis(group.replica.port, '127.0.0.1', options as object);
      onTestFinished(() => client.disconnect());
      return client;
    };
    const start = async (version: typeof today, node: today.RedisNodeEntry) => {
      const locks = new version.LockManager(
        await version.connectRedis({ nodes: [node], ttlMs: 30_000, nodeTimeout: '20s' }),
      );
      onTestFinished(() => locks.shutdown(2000));
      return locks;
    };
    const instances = [
      await start(await loadRelease(release), listeningOnReplica()),
      await start(today, listeningOnReplica()),
      await start(today, listeningOnReplica()),
      await start(today, group.url),
    ];
    const tokens: number[] = [];
    const holders = new Set<today.Lock>();
    let mostHolders = 0;
    for (let round = 0; round < 4; round++) {
      const work = async (lock: today.Lock): Promise<void> => {
        tokens.push(lock.fencingToken);
        mostHolders = Math.max(mostHolders, [...holders.add(lock)].filter(({ held }) => held).length);
        await sleep(100);
      };
      await Promise.all(instances.map((locks) => locks.withLock('k', { wait: '2m' }, work)));
    }
    expect(mostHolders).toBe(1);
    expect(tokens).toEqual([...new Set(tokens)].sort((one, other) => one - other));
  });
});
