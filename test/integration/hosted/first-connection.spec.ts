import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { copyFile, rm, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { NestFactory } from '@nestjs/core';
import type { Type } from '@nestjs/common';
import { Cluster } from 'ioredis';
import { Cluster as Cluster5 } from 'ioredis5';
import pg from 'pg';
import { EXIT } from '../../../lib/cli/usage.js';
import { LockManager } from '../../../lib/index.js';
import type { PostgresOptions } from '../../../lib/stores/postgres/index.js';
import { connect } from '../../../lib/stores/redis/node/connection.js';
import { ignoreFurtherSocketErrors } from '../../../lib/stores/redis/node/socket-errors.js';
import { connectPostgres } from '../../support/locks/connect-stores.js';
import { CertificateAuthority } from '../../support/servers/certificates.js';
import { startTypeScript } from '../../support/processes/child-process.js';
import { eventually } from '../../support/eventually.js';
import { onTestFinished } from '../../support/on-test-finished.js';
import { PHRASES } from '../../support/phrases.js';
import { CliRun } from '../cli/cli-run.js';
import { MODULE_SETUP } from '../docs/module-setup.js';
import { Snippets } from '../docs/snippets.js';
import { forTest, openLocks, openRedis } from './open-locks.js';
import { PASSWORD, startSecureCluster, startSecurePostgres, startSecureRedis } from './secure-servers.js';
import type { SecureServer } from './secure-servers.js';

const page = new Snippets('docs/redis.md');
const clusterSetup = page.claim('new Cluster').code;
const host = 'localhost';
const UNTRUSTED = /certificate.*: to trust it, set .*NODE_EXTRA_CA_CERTS/;

let authority: CertificateAuthority;
let servers: Record<'redis' | 'byAddress' | 'byName' | 'postgres', SecureServer>;
let folder: string;

beforeAll(async () => {
  authority = await CertificateAuthority.create();
  const certificate = await authority.sign('server', `DNS:${host}`);
  const [redis, byAddress, byName, postgres] = await Promise.all([
    startSecureRedis(certificate),
    startSecureCluster(certificate),
    startSecureCluster(certificate, host),
    startSecurePostgres(certificate),
    page.write(),
  ]);
  servers = { redis, byAddress, byName, postgres };
  folder = dirname(page.paths[0]!);
});
afterAll(() =>
  Promise.all([...Object.values(servers ?? {}).map((server) => server.stop()), authority?.remove(), page.remove()]),
);

let modules = 0;

/** Each module gets a file of its own, because all examples of the page have the same class. */
async function writeModule(code: string): Promise<string> {
  const path = join(folder, `setup-${++modules}.ts`);
  await writeFile(path, code);
  return path;
}

const redisUrl = ({ port }: SecureServer, password = PASSWORD): string =>
  `rediss://:${encodeURIComponent(password)}@${host}:${port}`;

/** Runs in a process of its own, because Node.js reads NODE_EXTRA_CA_CERTS only when it starts. */
async function expectOutput(code: string, env: Record<string, string>, output: string | RegExp): Promise<void> {
  const program = 'test/integration/hosted/fixtures/take-lock.ts';
  const app = await startTypeScript(program, [await writeModule(code)], { env, needsLoader: true });
  onTestFinished(async () => void (await app.kill()));
  await app.waitForOutput(output);
  expect(app.output).not.toContain(PASSWORD);
}

/** Starts the module in this process, which does not trust the authority. Returns its log, also if the start fails. */
async function logOf(code: string, env: Record<string, string>): Promise<string[]> {
  Object.assign(process.env, env);
  const setup = (await import(await writeModule(code))) as { AppModule: Type; cluster?: Cluster };
  onTestFinished(() => setup.cluster?.disconnect());
  const log: string[] = [];
  const print = (message: unknown): void => void log.push(String(message));
  const logger = { log: print, warn: print, error: print };
  try {
    const app = await forTest(NestFactory.createApplicationContext(setup.AppModule, { logger, abortOnError: false }));
    await app.get(LockManager).withLock('report', async () => print('got the lock'));
  } catch (error) {
    print(`thrown: ${(error as Error).name}`);
  }
  return log;
}

const expectLogged = (log: readonly string[], pattern: RegExp): Promise<void> =>
  eventually(() => expect(log).toContainEqual(expect.stringMatching(pattern)));

async function expectStatus(flags: string[], env: Record<string, string>, code: number, output: RegExp): Promise<void> {
  const run = await CliRun.start(['status', ...flags], env);
  expect({ ...(await run.exited), output: run.output }).toMatchObject({ code, output: expect.stringMatching(output) });
}

describe.each([
  ['Redis with TLS', MODULE_SETUP, 'redis', []],
  ['a Cluster that announces IP addresses', clusterSetup, 'byAddress', ['--cluster']],
  ['a Cluster that announces host names', clusterSetup, 'byName', ['--cluster']],
] as const)('The setup of docs/redis.md for %s', (_name, code, server, flags) => {
  const variables = (password?: string): Record<string, string> => ({
    REDIS_URL: redisUrl(servers[server], password),
    NODE_EXTRA_CA_CERTS: authority.own.certFile,
  });

  it('gets a lock, and `status` says up', async () => {
    await Promise.all([
      expectOutput(code, variables(), 'got the lock'),
      expectStatus([...flags], variables(), EXIT.ok, / up /),
    ]);
  });

  if (server === 'byName') return;

  it('names a wrong password, and a missing authority', async () => {
    const untrusting = { REDIS_URL: redisUrl(servers[server]) };
    await Promise.all([
      expectOutput(code, variables('wrong'), `${PHRASES.unreachable}: WRONGPASS`),
      expectStatus([...flags], untrusting, EXIT.unavailable, UNTRUSTED),
      logOf(code, untrusting).then((log) => expectLogged(log, UNTRUSTED)),
    ]);
  });
});

describe.each([
  ['ioredis 6', Cluster],
  ['ioredis 5', Cluster5 as unknown as typeof Cluster],
])('A Cluster client of %s', (_name, Client) => {
  it.each([
    ['that resolves the host name', {}],
    [
      'that keeps the host name',
      { dnsLookup: (name: string, done: (error: null, name: string) => void) => done(null, name) },
    ],
  ])('%s gets the advice to set `servername`', async (_kind, options) => {
    const redisOptions = { password: PASSWORD, tls: { ca: authority.own.cert } };
    const client = new Client([{ host, port: servers.byAddress.port }], {
      ...options,
      redisOptions,
      slotsRefreshTimeout: 60_000,
    });
    client.on('error', () => undefined);
    // The test closes the client at any moment of a handshake.
    ignoreFurtherSocketErrors(client);
    onTestFinished(() => client.disconnect());
    await expectLogged((await openRedis([client])).logged, /altnames.*`tls\.servername`/);
  });
});

describe('A connection whose certificate is refused', () => {
  it('survives a second error of its socket', async () => {
    const { client } = await connect({ host, port: servers.redis.port, tls: {}, retryStrategy: null }, 0);
    await new Promise((resolve) => client.on('end', resolve));
    const { stream } = client as unknown as { stream: NodeJS.EventEmitter };
    expect(() => stream.emit('error', new Error('tlsv1 alert decode error'))).not.toThrow();
  });
});

describe('The setup of docs/postgres.md for TLS', () => {
  const postgresPage = new Snippets('docs/postgres.md');
  const { code } = postgresPage.claim('class AppModule');

  function databaseUrl(password = PASSWORD): string {
    return /DATABASE_URL='(.*)'/
      .exec(postgresPage.text)![1]!
      .replace(
        'user:password@host:5432/app',
        `app:${encodeURIComponent(password)}@${host}:${servers.postgres.port}/postgres`,
      )
      .replace('/etc/ssl/provider-ca.pem', authority.own.certFile);
  }

  it('gets a lock, and `status` says up, or names --namespace', async () => {
    const env = { DATABASE_URL: databaseUrl() };
    expect(await logOf(code, env)).toContain('got the lock');
    await Promise.all([
      expectStatus([], env, EXIT.ok, / up /),
      expectStatus(
        ['--namespace', 'shop'],
        env,
        EXIT.unavailable,
        /no tables for locks in the namespace shop.*--namespace/,
      ),
    ]);
  });

  it.each<[string, () => string, RegExp]>([
    ['a wrong password', () => databaseUrl('wrong'), /password authentication failed/],
    [
      'a missing authority',
      () => databaseUrl().replace(/&sslrootcert.*/, ''),
      /certificate.*to trust it, set `sslrootcert`/,
    ],
    ['an IP address as the host', () => databaseUrl().replace(host, '127.0.0.1'), /altnames.*connect by the host name/],
    ['missing TLS', () => databaseUrl().replace(/\?.*/, ''), /If it requires TLS, write `sslmode=verify-full`/],
  ])('names %s', async (_name, url, pattern) => {
    await expectLogged(await logOf(code, { DATABASE_URL: url() }), pattern);
  });

  const open = (connection: unknown): ReturnType<typeof openLocks> =>
    openLocks((context) => connectPostgres({ connection, timeout: '20s' } as PostgresOptions, context));

  it('also works with the certificate as an option, and with a function or a promise as the password', async () => {
    const ssl = { ca: authority.own.cert };
    const address = { host, port: String(servers.postgres.port), user: 'app', database: 'postgres' };
    for (const connection of [
      { connectionString: databaseUrl().replace(/\?.*/, ''), ssl },
      { ...address, password: async () => PASSWORD, ssl },
      { ...address, password: Promise.resolve(PASSWORD), ssl },
    ]) {
      const { locks, logged } = await open(connection);
      expect(await locks.withLock('report', async () => 'done')).toBe('done');
      expect(logged).toEqual([]);
    }
  });

  it('gives working advice if the certificate does not name the address', async () => {
    const url = databaseUrl().replace(host, '127.0.0.1');
    const [, advice] = /write `(.*?)`/.exec((await open(url)).logged.join())!;
    const { locks, logged } = await open(url.replace('sslmode=verify-full', advice!));
    expect(await locks.withLock('report', async () => 'done')).toBe('done');
    expect(logged).toEqual([]);
  });

  it.each(['&channel_binding=require', ' # the primary'])('works without a warning with "%s"', async (end) => {
    const { locks, logged } = await open(databaseUrl() + end);
    expect(await locks.withLock('report', async () => 'done')).toBe('done');
    expect(logged).toEqual([]);
  });

  it('trusts only the authorities of Node.js with `sslrootcert=system`', async () => {
    const url = databaseUrl().replace(/\?.*/, '?sslrootcert=system');
    const { logged } = await open(`${url}&sslmode=require&uselibpqcompat=true`);
    expect(logged).toEqual([expect.stringMatching(UNTRUSTED)]);
    await expectOutput(code, { DATABASE_URL: url, NODE_EXTRA_CA_CERTS: authority.own.certFile }, 'got the lock');
  });

  it('warns that `sslmode` overrides the option `ssl`', async () => {
    const connectionString = databaseUrl().replace(/&sslrootcert.*/, '');
    const { logged } = await open({ connectionString, ssl: { ca: authority.own.cert } });
    expect(logged[0]).toMatch(/ignores the option `ssl`.*`sslrootcert`/);
  });

  it('connects again after the file of the authority was missing for a moment', async () => {
    const file = join(folder, 'ca.pem');
    await copyFile(authority.own.certFile, file);
    const { locks } = await open(`${databaseUrl().replace(authority.own.certFile, file)}&application_name=rotating`);
    await rm(file);
    const admin = new pg.Client(databaseUrl());
    await admin.connect();
    await admin.query("select pg_terminate_backend(pid) from pg_stat_activity where application_name = 'rotating'");
    await admin.end();
    await eventually(async () => expect((await locks.health()).nodes[0]!.reason).toContain('ENOENT'));
    await copyFile(authority.own.certFile, file);
    expect(await locks.withLock('report', { wait: '1m' }, async () => 'done')).toBe('done');
  });
});
