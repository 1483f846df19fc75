import { describe, expect, it } from '@jest/globals';
import { LockManager } from '../../../lib/manager/lock-manager.js';
import { connectRedis } from '../../../lib/stores/redis/connect-redis.js';
import { eventually } from '../../support/eventually.js';
import type { TcpProxy } from '../../support/proxies/tcp-proxy.js';
import { setUpRedisNodes, renewed, urls } from '../../support/servers/redis-fixture.js';

const { lab, servers } = setUpRedisNodes();

/** Creates a lock manager with the default `nodeTimeout`, unless another one is given. */
async function managerOf(proxies: readonly TcpProxy[], options?: { nodeTimeout: string }): Promise<LockManager> {
  const store = await connectRedis({ nodes: urls(proxies), ttlMs: 30_000, quarantine: 0, ...options });
  return lab.adopt(new LockManager(store));
}

// A busy machine adds delays, so each step is repeated until it succeeds.
describe('Three nodes on a slow network, with default options,', () => {
  it.each([70, 150])('support all operations with a latency of %i ms', async (delayMs) => {
    const proxies = await lab.proxy(...servers);
    for (const proxy of proxies) proxy.delay(delayMs);
    const [one, other] = [await managerOf(proxies), await managerOf(proxies)];
    const [key, second] = [lab.key(), lab.key()];

    const lock = await eventually(() => one.acquire([key, second], { ttl: '3s' }));
    await renewed(lock);
    await eventually(() => lock.renew());
    const waiting = other.acquire(key, { wait: '30s' });
    expect(await lock.release()).toBe(true);
    expect(await (await waiting).release()).toBe(true);
  });

  it('are usable if the network becomes slow during a connection', async () => {
    const proxies = await lab.proxy(...servers);
    const manager = await managerOf(proxies);
    for (const proxy of proxies) proxy.delay(150);
    await eventually(() => manager.withLock(lab.key(), () => undefined));
  });

  it('wait for a node that stalls for 300 ms while another one is down', async () => {
    const proxies = await lab.proxy(...servers);
    const manager = await managerOf(proxies);
    proxies[2]!.blackhole();
    proxies[0]!.delay(150);
    const lock = await manager.acquire(lab.key());
    expect(await lock.release()).toBe(true);
  });
});

it('The error for a node that does not reply in time contains the timeout and its option', async () => {
  const proxies = await lab.proxy(...servers);
  const manager = await managerOf(proxies);
  const patient = await managerOf(proxies, { nodeTimeout: '10s' });
  for (const proxy of proxies) proxy.blackhole();
  await expect(manager.acquire(lab.key())).rejects.toThrow(/127\.0\.0\.1:\d+: no answer within \d+ ms \(nodeTimeout\)/);
  await expect(patient.acquire(lab.key(), { ttl: '600ms' })).rejects.toThrow(
    'no answer within 200 ms (a third of the ttl)',
  );
});
