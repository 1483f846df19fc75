/** Contenders whose socket answers at once. Without the kernel and Redis, differences of a microsecond show. */
import { Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import type { Redis } from 'ioredis';
import { plainCommands } from './bare-redis.js';
import { connectAll } from './connections.js';
import { idOf, KEY_PREFIX, type ClientOptions, type Contender, type LockClient } from './contender.js';
import { acquireClient, startApplication, thisBuild, type Build } from './fenced-lock.js';

const PROPOSED_TOKEN = /\r\n(\d{16})\r\n/;

export const INSTANT_PLAIN = withInstantSocket('plain commands', (client) => plainCommands([client]));
export const INSTANT_OWN = contendersOf('nestjs-fenced-lock', async () => thisBuild);
export const INSTANT_OTHER = contendersOf(
  'other build',
  async ({ otherBuild }) => (await import(otherBuild!)) as Build,
);

function contendersOf(name: string, load: (options: ClientOptions) => Promise<Build>): Contender[] {
  return [
    withInstantSocket(name, async (client, options) =>
      acquireClient(await startApplication({ nodes: [client] }, await load(options)), options),
    ),
    withInstantSocket(`${name}, @WithLock`, async (client, options) => openDecorated(client, await load(options))),
  ];
}

type UnnamedClient = Omit<LockClient, 'name'>;

async function openDecorated(client: Redis, { WithLock, DistributedLockModule }: Build): Promise<UnnamedClient> {
  class Service {
    @WithLock(`${KEY_PREFIX}{0}`)
    async lock(_id: string): Promise<void> {}
  }
  @Module({ imports: [DistributedLockModule.forRoot({ nodes: [client] })], providers: [Service] })
  class ApplicationModule {}
  const app = await NestFactory.createApplicationContext(ApplicationModule, { logger: ['warn', 'error'] });
  const service = app.get(Service);
  return { role: 'ours', lock: (key) => service.lock(idOf(key)), close: () => app.close() };
}

/** A real server answers the login and the checks at the start. */
function withInstantSocket(
  name: string,
  open: (client: Redis, options: ClientOptions) => Promise<UnnamedClient>,
): Contender {
  return {
    id: `instant socket: ${name}`,
    skipsExclusionCheck: true,
    async open(options) {
      const [client] = (await connectAll(options.urls)) as [Redis];
      const contender = await open(client, options);
      do await client.ping();
      while (client.commandQueue.length > 0);
      const { stream } = client;
      stream.write = (command: string | Uint8Array): boolean => {
        setImmediate(() => stream.emit('data', Buffer.from(replyTo(String(command)))));
        return true;
      };
      return { ...contender, name };
    },
  };
}

/** Grants each lock with the token that it proposes, and confirms each release. */
function replyTo(command: string): string {
  if (!command.includes(KEY_PREFIX)) return '-ERR this socket answers only the locks of the benchmark\r\n';
  if (command.endsWith('NX\r\n')) return '+OK\r\n';
  return `:${PROPOSED_TOKEN.exec(command)?.[1] ?? 1}\r\n`;
}
