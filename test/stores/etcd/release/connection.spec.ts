import { afterAll, afterEach, beforeAll, describe, expect, it } from '@jest/globals';
import { once } from 'node:events';
import { createSecureServer } from 'node:http2';
import type { AddressInfo } from 'node:net';
import type { TLSSocket } from 'node:tls';
import { LockOptionsError, LockUnavailableError } from '../../../../lib/common/errors.js';
import type { EtcdOptions } from '../../../../lib/stores/etcd/index.js';
import { hasValue } from '../../../../lib/stores/etcd/requests.js';
import { PROTOCOL_VERSION } from '../../../../lib/stores/support/protocol-version.js';
import { connectEtcd } from '../../../support/locks/connect-stores.js';
import { CertificateAuthority, type Certificate } from '../../../support/servers/certificates.js';
import { eventually } from '../../../support/eventually.js';
import {
  addLocksUser,
  sendToEtcd,
  startEtcd,
  stopEtcd,
  type EtcdServer,
} from '../../../support/servers/etcd-server.js';
import { onTestFinished } from '../../../support/on-test-finished.js';
import { checkLocking, TTL_MS } from '../../fixtures/store-checks.js';
import { EtcdLab } from '../etcd-lab.js';

it('EtcdStore records its protocol version, accepts the next one, and refuses a later one', async () => {
  const servers = await startEtcd(1);
  onTestFinished(() => stopEtcd(servers));
  const [server] = servers as [EtcdServer];
  const start = async (): Promise<void> => (await connectEtcd({ endpoints: server.url, timeout: '10s' })).close();
  const isRecorded = async (version: number): Promise<boolean> => {
    const reply = await sendToEtcd(server, 'KV/Txn', { 1: [hasValue('locks/protocol', `${version}`)] });
    return reply.number(2) === 1;
  };
  const record = (version: number): Promise<unknown> =>
    sendToEtcd(server, 'KV/Put', { 1: 'locks/protocol', 2: `${version}` });
  await start();
  expect(await isRecorded(PROTOCOL_VERSION)).toBe(true);
  await record(PROTOCOL_VERSION + 1);
  await start();
  expect(await isRecorded(PROTOCOL_VERSION + 1)).toBe(true);
  await record(PROTOCOL_VERSION + 2);
  await expect(start()).rejects.toThrow(LockOptionsError);
});

describe('EtcdStore with several servers', () => {
  let lab: EtcdLab;
  beforeAll(async () => void (lab = await EtcdLab.start(3)));
  afterEach(() => lab.endTest());
  afterAll(() => lab?.stop());

  it.each(['kill', 'freeze'] as const)('uses the next one after a %s, and loses no lock', async (fault) => {
    const key = lab.key();
    const store = await lab.open({ timeout: '1s' });
    const events: string[] = [];
    store.observe({
      nodeDown: (node) => void events.push(`${node} down`),
      nodeUp: (node) => void events.push(`${node} up`),
      failoverStateChanged: () => undefined,
    });
    await store.acquire(key, 'a', TTL_MS);
    const [server] = lab.servers;
    await server![fault]();
    // If it was the leader, the others first have to elect a new one.
    await eventually(async () => expect(await store.renew(key, 'a', TTL_MS)).toBe(true));
    await checkLocking(store, lab.key());
    const node = `etcd 127.0.0.1:${server!.port}`;
    const { status, nodes } = await store.checkHealth();
    expect(status).toBe('degraded');
    expect(nodes.map(({ state }) => state)).toEqual(['down', 'up', 'up']);
    expect(nodes[0]).toEqual({ node, state: 'down', reason: expect.any(String) });
    server!.thaw();
    if (fault === 'kill') await server!.restart();
    const eventsOfNode = (): string[] => events.filter((event) => event.startsWith(node));
    await eventually(() => expect(eventsOfNode()).toEqual([`${node} down`, `${node} up`]));
    expect(lab.log.filter((line) => line.startsWith(node))).toEqual([
      expect.stringContaining(`${node} is unreachable: `),
      `${node} responds again`,
    ]);
    lab.log.length = 0;
    expect(await store.release(key, 'a')).toBe(true);
  });

  it('rejects with the reason of each server while none responds, and works as soon as they do', async () => {
    const store = await lab.open({ timeout: '1s' });
    await Promise.all(lab.servers.map((server) => server.kill()));
    const error = await store
      .acquire(lab.key(), 'a', TTL_MS)
      .catch((reason: unknown) => reason as LockUnavailableError);
    expect(error).toBeInstanceOf(LockUnavailableError);
    const causes = lab.servers.map(({ port }) => ({
      node: `etcd 127.0.0.1:${port}`,
      reason: expect.stringMatching(/ECONNREFUSED|dropped|closed/),
    }));
    expect((error as LockUnavailableError).causes).toEqual(causes);
    expect(await store.checkHealth()).toMatchObject({ status: 'down' });
    const late = lab.open({ timeout: '1s' });
    await expect(late).resolves.toBeDefined();
    await Promise.all(lab.servers.map((server) => server.restart()));
    await eventually(async () => checkLocking(store, lab.key()));
    await eventually(async () => checkLocking(await late, lab.key()));
  });
});

describe('EtcdStore with TLS', () => {
  let authority: CertificateAuthority;
  let client: Certificate;
  let servers: EtcdServer[] | undefined;
  beforeAll(async () => {
    authority = await CertificateAuthority.create();
    client = await authority.sign('client');
    const server = await authority.sign('server', 'IP:127.0.0.1');
    const args = ['--cert-file', server.certFile, '--key-file', server.keyFile];
    const trust = ['--client-cert-auth', '--trusted-ca-file', authority.own.certFile];
    servers = await startEtcd(1, { scheme: 'https', args: [...args, ...trust] });
  });
  afterAll(async () => {
    await stopEtcd(servers);
    await authority?.remove();
  });

  it('locks with a certificate of the client', async () => {
    const tls = { ca: authority.own.cert, cert: client.cert, key: client.key };
    const store = await connectEtcd({ endpoints: servers![0]!.url, tls });
    await checkLocking(store, 'key');
    await store.close();
  });

  /** Returns the server names with which requests reach a server whose certificate has these subjects. */
  async function serverNamesFor(...subjects: string[]): Promise<unknown[]> {
    const names = new Set<unknown>();
    const server = createSecureServer(await authority.sign('other', ...subjects), ({ socket }, response) => {
      names.add((socket as TLSSocket).servername);
      response.writeHead(503).end();
    });
    await once(server.listen(0, '127.0.0.1'), 'listening');
    const endpoints = `https://127.0.0.1:${(server.address() as AddressInfo).port}`;
    const store = await connectEtcd({ endpoints, tls: { ca: authority.own.cert }, timeout: '20s' }).catch(
      () => undefined,
    );
    await store?.close();
    server.close();
    return [...names];
  }

  it('checks the IP address of the server, but does not send it as the server name', async () => {
    expect(await serverNamesFor('IP:127.0.0.1')).toEqual(['etcd.invalid']);
    expect(await serverNamesFor('IP:127.0.0.2', 'DNS:etcd.invalid', 'DNS:localhost')).toEqual([]);
  });

  it('refuses a server with an untrusted certificate at the start', async () => {
    const connecting = connectEtcd(servers![0]!.url);
    await expect(connecting).rejects.toThrow(LockOptionsError);
    await expect(connecting).rejects.toThrow('certificate');
  });
});

describe('EtcdStore with authentication', () => {
  let servers: EtcdServer[] | undefined;
  const login = (username: string, password: string): EtcdOptions => ({
    endpoints: servers![0]!.url,
    username,
    password,
  });

  beforeAll(async () => {
    // Short, so that the store has to log in again.
    servers = await startEtcd(1, { args: ['--auth-token-ttl', '1'] });
    await addLocksUser(servers[0]!);
    await sendToEtcd(servers[0]!, 'Auth/AuthEnable');
  });
  afterAll(() => stopEtcd(servers));

  it('locks as a user with access to its prefix only, also after its login has expired', async () => {
    const store = await connectEtcd(login('app', 'secret'));
    await checkLocking(store, 'key');
    await new Promise((resolve) => setTimeout(resolve, 2500));
    await checkLocking(store, 'key');
    await store.acquire('kept', 'a', 60_000);
    expect(await store.release('kept', 'a', 60_000)).toBe(true);
    await store.close();
  });

  it('logs in again after a restore from a backup, when etcd holds back requests with a newer token', async () => {
    const [server] = servers!;
    await server!.backUp();
    // The token of the store gets a raft index that the restored server doesn't reach in this test.
    for (let logins = 0; logins < 50; logins++) await sendToEtcd(server!, 'Auth/UserList');
    const store = await connectEtcd(login('app', 'secret'));
    onTestFinished(() => store.close());
    await server!.restore();
    await eventually(() => checkLocking(store, 'restored'));
  });

  it.each([
    [
      'a wrong password',
      () => login('app', 'wrong'),
      /invalid user ID or password\. Check `username`.*ETCDCTL_USER[^.]*\.$/,
    ],
    ['no user', () => servers![0]!.url, /user name is empty\. Give `username`.*ETCDCTL_USER[^.]*\.$/],
  ])('refuses %s at the start', async (_, options, reason) => {
    const connecting = connectEtcd(options());
    await expect(connecting).rejects.toThrow(LockOptionsError);
    await expect(connecting).rejects.toThrow(reason);
  });

  it('refuses a namespace without access at the start', async () => {
    const connecting = connectEtcd(login('app', 'secret'), { namespace: 'other', log: () => undefined });
    await expect(connecting).rejects.toThrow(/permission denied.*the prefix locks-other\/[^.]*\.$/);
  });
});
