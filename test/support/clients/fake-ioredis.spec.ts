import { afterAll, beforeAll, expect, it } from '@jest/globals';
import { Redis } from 'ioredis';
import { once } from 'node:events';
import { FakeIoredis } from './fake-ioredis.js';
import { RedisServer } from '../servers/redis-server.js';

type Client = FakeIoredis | Redis;

let server: RedisServer;
beforeAll(async () => void (server = await RedisServer.start()));
afterAll(() => server?.stop());

/** Returns the status after the step, and then each event with the status that its listeners see. */
async function record(client: Client, step: (client: Client) => unknown, lastEvent: string): Promise<string[]> {
  const seen: string[] = [];
  for (const event of ['close', 'reconnecting', 'end']) {
    client.addListener(event, () => seen.push(`${event} while ${client.status}`));
  }
  step(client);
  seen.push(client.status);
  await once(client, lastEvent);
  const result = [...seen];
  client.disconnect();
  return result;
}

it.each<[string, (client: Client) => unknown, string]>([
  ['disconnect()', (client) => client.disconnect(), 'end'],
  ['disconnect(true)', (client) => client.disconnect(true), 'reconnecting'],
  ['quit()', (client) => client.quit(), 'end'],
])('FakeIoredis has the statuses and events of the real client after %s', async (_, step, lastEvent) => {
  const real = new Redis(server.url);
  await once(real, 'ready');
  const expected = await record(real, step, lastEvent);
  expect(await record(new FakeIoredis(), step, lastEvent)).toEqual(expected);
});
