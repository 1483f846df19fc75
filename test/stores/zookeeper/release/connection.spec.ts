import { afterAll, afterEach, beforeAll, describe, expect, it } from '@jest/globals';
import { once } from 'node:events';
import { writeFile } from 'node:fs/promises';
import { createServer, type AddressInfo } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { LockOptionsError } from '../../../../lib/common/errors.js';
import { systemRuntime } from '../../../../lib/common/runtime.js';
import { Connection, ConnectionError } from '../../../../lib/stores/zookeeper/connection.js';
import type { ZooKeeperOptions } from '../../../../lib/stores/zookeeper/index.js';
import type { ZooKeeperStore } from '../../../../lib/stores/zookeeper/zookeeper.store.js';
import { encode } from '../../../../lib/stores/zookeeper/jute.js';
import { sync } from '../../../../lib/stores/zookeeper/requests.js';
import { connectZooKeeper } from '../../../support/locks/connect-stores.js';
import { CertificateAuthority, type Certificate } from '../../../support/servers/certificates.js';
import { eventually } from '../../../support/eventually.js';
import { freePort } from '../../../support/servers/free-port.js';
import { startZooKeeper, stopZooKeeper, type ZooKeeperServer } from '../../../support/servers/zookeeper-server.js';
import { checkLocking, TTL_MS } from '../../fixtures/store-checks.js';
import { ZooKeeperLab } from '../zookeeper-lab.js';
import { onTestFinished } from '../../../support/on-test-finished.js';

const MAX_SESSION_MS = 2000;

describe('ZooKeeperStore', () => {
  let lab: ZooKeeperLab;
  beforeAll(
    async () => void (lab = await ZooKeeperLab.start(1, { config: { maxSessionTimeout: `${MAX_SESSION_MS}` } })),
  );
  afterEach(() => lab.endTest());
  afterAll(() => lab?.stop());

  it('opens although no server responds, and works as soon as one does', async () => {
    await lab.servers[0]!.kill();
    const log: string[] = [];
    const store = await lab.open({ sessionTimeout: '1s' }, { log });
    const events: string[] = [];
    store.observe({
      nodeDown: (node) => void events.push(`${node} down`),
      nodeUp: (node) => void events.push(`${node} up`),
      failoverStateChanged: () => undefined,
    });
    const node = `zookeeper ${lab.endpoints[0]}`;
    expect(await store.checkHealth()).toMatchObject({ status: 'down', nodes: [{ node, state: 'down' }] });
    await expect(store.acquire(lab.key(), 'a', TTL_MS)).rejects.toThrow(/unavailable: zookeeper .*ECONNREFUSED/);
    await lab.servers[0]!.restart();
    await eventually(() => checkLocking(store, lab.key()));
    expect(await store.checkHealth()).toMatchObject({ status: 'up', nodes: [{ node, state: 'up' }] });
    expect(events).toEqual([`${node} down`, `${node} up`]);
    expect(log).toEqual([expect.stringContaining('no connection'), `${node}: connected again`]);
  });

  it('uses and logs the session timeout that the servers have chosen', async () => {
    const log: string[] = [];
    await lab.open({ sessionTimeout: '100ms' }, { log });
    expect(log).toEqual([expect.stringContaining('changed `sessionTimeout` from 100 ms to 1 s')]);
    const store = await lab.open({ sessionTimeout: '1h' }, { log });
    expect(log[1]).toContain('from 60 min to 2 s');
    const key = lab.key();
    await store.acquire(key, 'a', TTL_MS);
    await sleep(1.5 * MAX_SESSION_MS);
    expect(await store.renew(key, 'a', TTL_MS)).toBe(true);
  });
});

describe('Connection', () => {
  const session = { id: 1n, password: Buffer.alloc(16), timeoutMs: 10_000, lastChange: 7n };
  const sessionReply = encode(encode(0, session.timeoutMs, session.id, session.password, false));

  /** Connects to a server that accepts the session, and sends this reply to each request. */
  async function open(reply: Buffer): Promise<Connection> {
    const server = createServer((socket) => {
      socket.once('data', () => {
        socket.write(sessionReply);
        socket.on('data', () => socket.write(reply));
      });
    });
    server.listen(0, '127.0.0.1');
    await once(server, 'listening');
    const endpoint = { host: '127.0.0.1', port: (server.address() as AddressInfo).port };
    const { connection } = await Connection.open(endpoint, undefined, session, 10_000, systemRuntime);
    onTestFinished(() => {
      connection.close(new Error('the test has ended'));
      server.close();
    });
    return connection;
  }

  it.each([
    ['is too short', encode(Buffer.of(1, 2))],
    ['has a negative length', encode(-8, 0)],
  ])('closes if a message %s', async (_, reply) => {
    const connection = await open(reply);
    await expect(connection.send(sync('/'))).rejects.toThrow(ConnectionError);
  });

  it('knows the last change of the session before its server reports one', async () => {
    // Otherwise the session could continue on a server that does not know its locks yet.
    expect((await open(Buffer.alloc(0))).lastChange).toBe(session.lastChange);
  });
});

describe('ZooKeeperStore with credentials', () => {
  let servers: ZooKeeperServer[] | undefined;
  const open = (options: Partial<ZooKeeperOptions>): Promise<ZooKeeperStore> =>
    connectZooKeeper({ endpoints: servers![0]!.address, ...options });
  beforeAll(async () => void (servers = await startZooKeeper(1)));
  afterAll(() => stopZooKeeper(servers));

  it('shares its locks only with clients that have the same', async () => {
    const store = await open({ username: 'app', password: 'secret' });
    await checkLocking(store, 'key');
    await store.close();
    for (const others of [{}, { username: 'app', password: 'wrong' }]) {
      await expect(open(others)).rejects.toThrow(LockOptionsError);
      await expect(open(others)).rejects.toThrow('Give the same `username` and `password` to all instances');
    }
    const separate = await open({ path: '/public' });
    await checkLocking(separate, 'key');
    await separate.close();
  });
});

describe('ZooKeeperStore with TLS', () => {
  let authority: CertificateAuthority;
  let client: Certificate;
  let servers: ZooKeeperServer[] | undefined;
  let endpoints: string;
  beforeAll(async () => {
    authority = await CertificateAuthority.create();
    client = await authority.sign('client');
    const server = await authority.sign('server', 'IP:127.0.0.1');
    const port = await freePort();
    endpoints = `127.0.0.1:${port}`;
    // ZooKeeper reads the certificate and its key from one file.
    const keyStore = `${server.certFile}.pem`;
    const trustStore = `${authority.own.certFile}.pem`;
    await writeFile(keyStore, server.cert + server.key);
    await writeFile(trustStore, authority.own.cert);
    const config = {
      secureClientPort: `${port}`,
      serverCnxnFactory: 'org.apache.zookeeper.server.NettyServerCnxnFactory',
      'ssl.keyStore.location': keyStore,
      'ssl.trustStore.location': trustStore,
    };
    servers = await startZooKeeper(1, { config });
  });
  afterAll(async () => {
    await stopZooKeeper(servers);
    await authority?.remove();
  });

  it('locks with a certificate of the client', async () => {
    const tls = { ca: authority.own.cert, cert: client.cert, key: client.key };
    const store = await connectZooKeeper({ endpoints, tls });
    await checkLocking(store, 'key');
    await eventually(async () =>
      expect((await store.checkHealth()).nodes).toMatchObject([{ state: 'up', latencyMs: expect.any(Number) }]),
    );
    await store.close();
  });

  it('compares the certificate with the name of the server, not with its address', async () => {
    const tls = { ca: authority.own.cert, cert: client.cert, key: client.key };
    const store = await connectZooKeeper({ endpoints: endpoints.replace('127.0.0.1', 'localhost'), tls });
    onTestFinished(() => store.close());
    await expect(store.inspect('key')).rejects.toThrow('Host: localhost');
  });

  it('refuses a server with an untrusted certificate', async () => {
    const log: string[] = [];
    const store = await connectZooKeeper({ endpoints, tls: {} }, { log: (message) => void log.push(message) });
    expect(log).toEqual([expect.stringContaining('certificate')]);
    await store.close();
  });
});
