import { afterAll, beforeAll, beforeEach, describe, expect, it, jest } from '@jest/globals';
import { mkdir, mkdtemp, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { ConsoleLogger, Logger, type Type } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { LockManager } from 'nestjs-fenced-lock';
import { CertificateAuthority } from '../../support/servers/certificates.js';
import { eventually } from '../../support/eventually.js';
import { removeFolder } from '../../support/processes/managed-process.js';
import { onTestFinished } from '../../support/on-test-finished.js';
import { RedisServer } from '../../support/servers/redis-server.js';
import { PASSWORD, startSecureRedis } from '../hosted/secure-servers.js';
import { typeErrors } from './compiler.js';
import { applyChanges, diffWith, linesAfter } from './page-diffs.js';
import { root } from './root.js';

const page = await readFile(join(root, 'docs/configuration.md'), 'utf8');
const BULLMQ_CONNECTION = `import type { RedisOptions } from 'bullmq';
const redisOptions = (config: ConfigService): RedisOptions =>
  ({ host: config.getOrThrow('REDIS_HOST'), port: Number(config.getOrThrow('REDIS_PORT')) });\n`;

const withUrl = linesAfter(diffWith(page, 'forRootAsync'));
const withHost = applyChanges(withUrl, diffWith(page, 'REDIS_HOST'));
const withConnection = BULLMQ_CONNECTION + applyChanges(withUrl, diffWith(page, 'redisOptions'));
const withMemory = applyChanges(withUrl, diffWith(page, 'MemoryStore'));

describe('The page on configuration', () => {
  let redis: RedisServer;
  let folder: string;
  let files = 0;

  beforeAll(async () => {
    redis = await RedisServer.start();
    await mkdir(join(root, 'test/tmp'), { recursive: true });
    folder = await mkdtemp(join(root, 'test/tmp/configuration-'));
  });
  afterAll(() => Promise.all([redis.stop(), removeFolder(folder)]));
  beforeEach(() => {
    Object.assign(process.env, { REDIS_URL: redis.url, REDIS_HOST: '127.0.0.1', REDIS_PORT: String(redis.port) });
    delete process.env['REDIS_PASSWORD'];
    delete process.env['LOCKS'];
  });

  async function write(code: string): Promise<string> {
    const path = join(folder, `app-${++files}.module.ts`);
    await writeFile(path, code);
    return path;
  }

  async function load(code: string): Promise<Type> {
    return ((await import(await write(code))) as { AppModule: Type }).AppModule;
  }

  async function start(code: string): Promise<{ locks: LockManager; warnings: string[] }> {
    const warnings: string[] = [];
    const warn = (message: string): void => void warnings.push(message);
    const logger = { log: () => undefined, warn, error: warn };
    const app = await NestFactory.createApplicationContext(await load(code), { logger, abortOnError: false });
    onTestFinished(() => app.close());
    return { locks: app.get(LockManager), warnings };
  }

  const expectLock = (locks: LockManager): Promise<void> =>
    eventually(async () => expect(await locks.withLock('report', () => 'done')).toBe('done'));

  it('has setups that type-check', async () => {
    const paths = await Promise.all([withUrl, withHost, withConnection, withMemory].map(write));
    expect(typeErrors(paths)).toEqual([]);
  });

  it.each([
    ['a URL', withUrl],
    ['a host and a port', withHost],
    ['the connection of BullMQ', withConnection],
    ['the switch for development turned off', withMemory],
  ])('lets a worker with %s exclude an API on the same Redis', async (_name, code) => {
    const [api, worker] = [await start(withUrl), await start(code)];
    await worker.locks.withLock('stock:pen', async () => expect(await api.locks.tryAcquire('stock:pen')).toBeNull());
    expect(worker.warnings).toEqual([]);
  });

  it('connects with a password and `tls`', async () => {
    const authority = await CertificateAuthority.create();
    onTestFinished(() => authority.remove());
    const server = await startSecureRedis(await authority.sign('server', 'DNS:localhost'));
    onTestFinished(() => server.stop());
    Object.assign(process.env, { REDIS_HOST: 'localhost', REDIS_PORT: String(server.port), REDIS_PASSWORD: PASSWORD });
    const { locks } = await start(withHost.replace('password:', `tls: { ca: \`${authority.own.cert}\` }, password:`));
    await expectLock(locks);
  });

  it('refuses to start without REDIS_URL', async () => {
    delete process.env['REDIS_URL'];
    await expect(start(withMemory)).rejects.toThrow('REDIS_URL');
  });

  it.each([
    ['without a namespace', withMemory],
    ['with a namespace', withMemory.replace('=> ({', "$& namespace: 'shop',")],
  ])('needs no Redis with LOCKS=memory, %s', async (_name, code) => {
    delete process.env['REDIS_URL'];
    process.env['LOCKS'] = 'memory';
    await expectLock((await start(code)).locks);
  });

  it('turns debug lines off', async () => {
    const main = `import { NestFactory } from '@nestjs/core';\n${linesAfter(diffWith(page, 'useLogger'))}`;
    const print = jest.spyOn(process.stdout, 'write').mockReturnValue(true);
    onTestFinished(() => print.mockRestore());
    Logger.overrideLogger(new ConsoleLogger());
    const logger = new Logger('WithLock');
    logger.debug('line 1');
    await load(`${withUrl}${main}await app.close();`);
    logger.debug('line 2');
    logger.warn('line 3');
    expect(print.mock.calls.join().match(/line \d/g)).toEqual(['line 1', 'line 3']);
  });
});
