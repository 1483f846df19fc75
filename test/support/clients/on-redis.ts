import { Redis, type RedisOptions } from 'ioredis';

/** Runs commands on a server through a separate connection. */
export async function on<T>(
  { port }: { readonly port: number },
  work: (redis: Redis) => Promise<T>,
  options: Pick<RedisOptions, 'username' | 'password' | 'enableReadyCheck'> = {},
): Promise<T> {
  const redis = new Redis(port, '127.0.0.1', { ...options, lazyConnect: true, retryStrategy: null });
  redis.on('error', () => undefined);
  try {
    await redis.connect();
    return await work(redis);
  } finally {
    redis.disconnect();
  }
}
