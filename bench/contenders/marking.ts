import { connectAll, disconnectAll } from './connections.js';
import { REMEMBER_MS, type Contender } from './contender.js';

/** Builds `once` from another lock: under the lock, it reads a mark, and sets that after the work. */
export function withMark(contender: Contender): Contender {
  return {
    ...contender,
    id: `${contender.id}: once`,
    async open(options) {
      const client = await contender.open(options);
      const connections = await connectAll(options.urls);
      const redis = connections[0]!;
      return {
        ...client,
        lock: (key, work) =>
          client.lock(key, async () => {
            if (await redis.get(`${key}:done`)) return;
            await work?.();
            await redis.set(`${key}:done`, '1', 'PX', REMEMBER_MS);
          }),
        async close() {
          await Promise.all([client.close(), disconnectAll(connections)]);
        },
      };
    },
  };
}
