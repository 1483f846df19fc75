import { describe, expect, it } from '@jest/globals';
import { once } from 'node:events';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { createServer, type AddressInfo, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Runtime } from '../../lib/common/runtime.js';
import type { LockStore } from '../../lib/stores/lock-store.js';
import { connectRedis } from '../../lib/stores/redis/connect-redis.js';
import type { RedisClient } from '../../lib/stores/redis/redis-client.js';
import { ManualRuntime } from '../../lib/testing/manual-runtime.js';
import { fakeIoredis } from '../support/clients/fake-ioredis.js';
import { connectEtcd, connectKubernetes, connectPostgres, connectZooKeeper } from '../support/locks/connect-stores.js';
import { onTestFinished } from '../support/on-test-finished.js';

const CONTEXT = { ttlMs: 30_000, log: () => undefined };
const noAnswer = (): Promise<never> => new Promise(() => undefined);

const STORES: Record<string, (address: string, runtime: Runtime) => Promise<LockStore>> = {
  Redis: (_, runtime) => {
    const client = fakeIoredis({ eval: noAnswer, evalsha: noAnswer, script: noAnswer });
    return connectRedis({ ...CONTEXT, nodes: [client as RedisClient] }, runtime);
  },
  PostgreSQL: (address, runtime) => connectPostgres(`postgres://locks@${address}/app`, CONTEXT, runtime),
  etcd: (address, runtime) => connectEtcd(`http://${address}`, CONTEXT, runtime),
  ZooKeeper: (address, runtime) => connectZooKeeper(address, CONTEXT, runtime),
  Kubernetes: async (address, runtime) => {
    const serviceAccount = await mkdtemp(join(tmpdir(), 'service-account-'));
    onTestFinished(() => rm(serviceAccount, { recursive: true }));
    for (const name of ['token', 'ca.crt']) await writeFile(join(serviceAccount, name), '');
    const options = { server: `https://${address}`, serviceAccount, leaseNamespace: 'shop' };
    return connectKubernetes(options, CONTEXT, runtime);
  },
};

/** Returns the address of a server that accepts connections, and never answers. */
async function startSilentServer(): Promise<string> {
  const sockets: Socket[] = [];
  const server = createServer((socket) => sockets.push(socket.on('error', () => undefined)));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => {
    server.close();
    for (const socket of sockets) socket.destroy();
  });
  return `127.0.0.1:${(server.address() as AddressInfo).port}`;
}

/** Blocks the process again and again, until the promise has settled. */
async function whileBlocked<T>(runtime: ManualRuntime, promise: Promise<T>): Promise<T> {
  let hasSettled = false;
  void Promise.allSettled([promise]).then(() => (hasSettled = true));
  while (!hasSettled) {
    runtime.pause(3000);
    await runtime.advance(0);
  }
  return promise;
}

describe('A process that is blocked all the time', () => {
  it.each(Object.keys(STORES))('gets advice about the block, and not about its %s', async (name) => {
    const runtime = new ManualRuntime();
    const store = await whileBlocked(runtime, STORES[name]!(await startSilentServer(), runtime));
    onTestFinished(() => whileBlocked(runtime, store.close!()));
    await expect(whileBlocked(runtime, store.acquire('k', 'a', 30_000))).rejects.toThrow(/to a worker thread\.$/);
  });
});
