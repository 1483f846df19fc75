import { afterAll, afterEach, beforeAll, describe, expect, it } from '@jest/globals';
import { Redis } from 'ioredis';
import { once } from 'node:events';
import { createServer, type AddressInfo } from 'node:net';
import { createClient } from 'redis';
import type { RedisNodeEntry } from '../../../../lib/stores/redis/redis-client.js';
import { eventually } from '../../../support/eventually.js';
import { freePort } from '../../../support/servers/free-port.js';
import { onTestFinished } from '../../../support/on-test-finished.js';
import { PHRASES } from '../../../support/phrases.js';
import { RedisFixture } from '../../../support/servers/redis-fixture.js';
import { RedisServer } from '../../../support/servers/redis-server.js';

describe('The first report of a connection to Redis that fails', () => {
  const fixture = new RedisFixture();
  const host = '127.0.0.1';
  let server: RedisServer;
  beforeAll(async () => void (server = await RedisServer.start()));
  afterEach(() => fixture.reset());
  afterAll(() => server.stop());

  async function open(node: RedisNodeEntry) {
    const log: string[] = [];
    const locks = await fixture.createManager({ nodes: [node], log: (line) => log.push(line) });
    return { log, error: await locks.acquire('key').catch(String) };
  }

  it('names TLS if the server has none', async () => {
    const advice = 'If it has no TLS, use redis:// and remove the option `tls`';
    const [usual, patient] = await Promise.all([
      open(`rediss://${host}:${server.port}`),
      open({ host, port: server.port, tls: {}, connectTimeout: 600_000 }),
    ]);
    for (const { error } of [usual, patient]) expect(error).toContain(advice);
    await eventually(() => expect(usual.log[0]).toContain(advice));
  });

  it.each(['end', 'resetAndDestroy'] as const)('names a proxy that reacts to a command with %s', async (close) => {
    const proxy = createServer((socket) => socket.on('error', () => undefined).once('data', () => socket[close]()));
    await once(proxy.listen(0, host), 'listening');
    onTestFinished(() => void proxy.close());
    const url = `redis://${host}:${(proxy.address() as AddressInfo).port}`;
    for (const { log, error } of await Promise.all([open(url), open(createClient({ url }))])) {
      expect(error).toContain('twemproxy');
      expect(log).toEqual([expect.stringContaining('twemproxy')]);
    }
  });

  it('points to the page for development if no local Redis runs', async () => {
    const { log } = await open(`redis://localhost:${await freePort()}`);
    expect(log).toEqual([expect.stringMatching(/ECONNREFUSED.*"Local development" in docs\/configuration\.md/)]);
  });

  it('names too many clients, and does not suggest TLS', async () => {
    await fixture.closeAfterTest(new Redis(server.url)).call('CONFIG', 'SET', 'maxclients', '1');
    // It is a matter of chance whether a client reads the error, or only sees the reset.
    for (const { log } of await Promise.all(Array.from({ length: 10 }, () => open(server.url))))
      expect(log).toEqual([expect.stringMatching(`${PHRASES.unreachable}: ERR max number of clients reached$`)]);
  });
});
