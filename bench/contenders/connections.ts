import { Redis } from 'ioredis';
import { connect } from '../../lib/stores/redis/node/connection.js';

/** Connects with the options that nestjs-fenced-lock sets, so that the options make no difference. */
export async function connectAll(urls: readonly string[]): Promise<Redis[]> {
  const clients = await Promise.all(urls.map(async (url, index) => open(url, index)));
  await Promise.all(clients.map(ready));
  return clients;
}

/** Connects with the default options of ioredis. */
export async function connectWithDefaults(urls: readonly string[]): Promise<Redis[]> {
  const clients = urls.map((url) => new Redis(url));
  for (const client of clients) client.on('error', () => undefined);
  await Promise.all(clients.map(ready));
  return clients;
}

/** Resolves at once. Asynchronous only to fit `LockClient.close`. */
export async function disconnectAll(clients: readonly Redis[]): Promise<void> {
  for (const client of clients) client.disconnect();
}

async function open(url: string, index: number): Promise<Redis> {
  const { hostname, port } = new URL(url);
  const { client } = await connect({ host: hostname, port: Number(port) }, index);
  return client as unknown as Redis;
}

async function ready(client: Redis): Promise<void> {
  if (client.status !== 'ready') await new Promise((resolve) => client.once('ready', resolve));
}
