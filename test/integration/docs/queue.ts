import { BullModule } from '@nestjs/bullmq';
import { QueueEvents } from 'bullmq';
import { RedisServer } from '../../support/servers/redis-server.js';
import type { cleanup } from './cleanup.js';

/** Starts a Redis for a BullMQ queue. Returns it with the events of the queue, and the imports of a module that uses it. */
export async function startQueue(name: string, afterwards: ReturnType<typeof cleanup>) {
  const redis = await RedisServer.start();
  afterwards(() => redis.stop());
  const connection = { host: '127.0.0.1', port: redis.port };
  const events = new QueueEvents(name, { connection });
  afterwards(() => events.close());
  await events.waitUntilReady();
  return { redis, events, imports: [BullModule.forRoot({ connection }), BullModule.registerQueue({ name })] };
}
