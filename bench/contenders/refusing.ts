/** Locks as a route needs them: one attempt, and a `ConflictException` without any pause if the key is busy. */
import { ConflictException } from '@nestjs/common';
import type { Redis } from 'ioredis';
import { TTL_MS, type Contender, type LockClient } from './contender.js';
import { importEsModule, ioredisPeer, require } from './peers.js';

/** Resolves to a lock, or to undefined if the key is busy. */
type TryAcquire = (key: string) => Promise<{ release(): Promise<void> } | undefined>;

function refuseIfBusy(tryAcquire: TryAcquire): LockClient['lock'] {
  return async (key, work) => {
    const lock = await tryAcquire(key);
    if (!lock) throw new ConflictException();
    try {
      await work?.();
    } finally {
      await lock.release();
    }
  };
}

async function lockWithVerrou([connection]: readonly Redis[]): Promise<LockClient['lock']> {
  const { LockFactory } = await importEsModule('@verrou/core');
  const { RedisStore } = await importEsModule('@verrou/core/drivers/redis');
  const locks = new LockFactory(new RedisStore({ connection }));
  return refuseIfBusy(async (key) => {
    const lock = locks.createLock(key, TTL_MS);
    return (await lock.acquireImmediately()) ? lock : undefined;
  });
}

function lockWithRedisSemaphore([client]: readonly Redis[]): LockClient['lock'] {
  const { Mutex } = require('redis-semaphore');
  const options = { lockTimeout: TTL_MS, acquireAttemptsLimit: 1, retryInterval: 0 };
  return refuseIfBusy(async (key) => {
    const mutex = new Mutex(client, key, options);
    return (await mutex.tryAcquire()) ? mutex : undefined;
  });
}

/** A worker process finds a contender by its id, which must differ from that of the plain form. */
export const REFUSING_PEERS: readonly Contender[] = [
  ioredisPeer('@verrou/core', '@verrou/core 0.5.2', lockWithVerrou),
  ioredisPeer('redis-semaphore', 'redis-semaphore 6.0.0', lockWithRedisSemaphore),
].map((contender) => ({ ...contender, id: `${contender.id}: refusing` }));
