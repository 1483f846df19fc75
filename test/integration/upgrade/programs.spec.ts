import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { execFile } from 'node:child_process';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { Redis } from 'ioredis';
import pg from 'pg';
import { nodeArguments } from '../../support/processes/child-process.js';
import { PostgresServer } from '../../support/servers/postgres-server.js';
import { RedisServer } from '../../support/servers/redis-server.js';
import { COMPARED_RELEASES, LAST_RELEASE, releaseFolder } from '../../support/releases.js';
import { IS_THOROUGH } from '../../support/thorough.mjs';
import { loadVersion, today, type Version } from './deployments.js';
import { eventually } from '../../support/eventually.js';
import { onTestFinished } from '../../support/on-test-finished.js';

const STALE = { code: 'STALE_TOKEN' };
/** Diagnostics channels, metrics and their attributes, and error codes. */
const NAMES_IN_STRINGS = /(?<=channel\()'[^']+'|'lock\.[a-z_.]+'|(?<=readonly code\b.* = )'\w+'/g;

describe.each(COMPARED_RELEASES)('After an upgrade from %s', (release) => {
  let redis: RedisServer;
  let old: Version;

  beforeAll(async () => {
    old = await loadVersion(release);
    redis = await RedisServer.start();
  });
  afterAll(() => redis?.stop());

  it('fences in PostgreSQL refuse stale tokens of both versions', async () => {
    const server = await PostgresServer.start();
    onTestFinished(() => server.stop());
    const pool = new pg.Pool({ connectionString: server.url }).on('error', () => undefined);
    onTestFinished(() => pool.end());
    await pool.query(old.fencingSchemaSql());
    const write = (version: Version, token: number) =>
      version.fencedTransaction(pool, { resource: 'account', token }, async () => undefined);
    await write(old, 20);
    await expect(write(today, 19)).rejects.toMatchObject(STALE);
    await write(today, 21);
    await expect(write(old, 20)).rejects.toMatchObject(STALE);
  });

  it('fences in Redis refuse stale tokens of both versions', async () => {
    const client = new Redis(redis.url);
    onTestFinished(() => client.disconnect());
    await old.fencedSet(client, 'price', { value: 'old', token: 20 });
    await expect(today.fencedSet(client, 'price', { value: 'stale', token: 19 })).rejects.toMatchObject(STALE);
    expect(await today.fencedGet(client, 'price', { token: 21 })).toBe('old');
    await today.fencedSet(client, 'price', { value: 'new', token: 21 });
    await expect(old.fencedSet(client, 'price', { value: 'stale', token: 20 })).rejects.toMatchObject(STALE);
  });

  it('the Redis store of the release works as a custom store, with its queue', async () => {
    const open = async () => {
      const locks = new today.LockManager(await old.connectRedis({ nodes: [redis.url], ttlMs: 30_000 }));
      onTestFinished(() => locks.shutdown());
      return locks;
    };
    const [first, second] = [await open(), await open()];
    const lock = await first.acquire(['a', 'b']);
    const next = second.withLock('a', { wait: '50s' }, ({ fencingToken }) => fencingToken);
    await eventually(async () => expect(await first.inspect('a')).toMatchObject({ waiters: 1 }), { timeoutMs: 30_000 });
    await lock.release();
    expect(await next).toBeGreaterThan(lock.fencingToken);
    expect((await first.health()).nodes).toHaveLength(1);
  });

  if (IS_THOROUGH || release === LAST_RELEASE) {
    it('the command line has the same JSON fields and exit codes', async () => {
      const locks = new old.LockManager(await old.connectRedis({ nodes: [redis.url], ttlMs: 30_000 }));
      onTestFinished(() => locks.shutdown());
      await using _ = await locks.acquire('held');
      const commands: [number, string, ...string[]][] = [
        [0, 'ls', '--json', '--prefix', 'held'],
        [0, 'inspect', 'held', '--json'],
        [1, 'inspect', 'free', '--json'],
        [1, 'release', 'free', '--yes'],
        [64, 'inspect'],
        [75, 'run', 'held', '--', 'true'],
        [3, 'run', 'other', '--', 'sh', '-c', 'test "$FENCING_TOKEN" -a "$LOCK_KEY" && exit 3'],
      ];
      for (const [code, command, ...rest] of commands) {
        const args = [command, '--node', redis.url, ...rest];
        const before = await node(join(releaseFolder(release), 'dist/esm/cli/main.js'), ...args);
        const after = await node(...(await nodeArguments('lib/cli/main.ts')), ...args);
        expect([before.code, after.code]).toEqual([code, code]);
        if (!args.includes('--json')) continue;
        const fields = JSON.parse(before.output, (name, value) =>
          name.endsWith('Ms') && typeof value === 'number' ? expect.any(Number) : value,
        );
        expect(JSON.parse(after.output)).toMatchObject(fields);
      }
    });
  }

  it('diagnostics channels, metrics and error codes have the same names', () => {
    const names = readSources(join(releaseFolder(release), 'lib')).match(NAMES_IN_STRINGS)!;
    expect(names).toEqual(expect.arrayContaining(["'nestjs-fenced-lock:lost'", "'lock.held'", "'LOCK_BUSY'"]));
    const sources = readSources('lib');
    expect(names.filter((name) => !sources.includes(name))).toEqual([]);
  });
});

function node(...args: string[]): Promise<{ code: unknown; output: string }> {
  return new Promise((resolve) => {
    execFile(process.execPath, args, (error, output) => resolve({ code: error ? error.code : 0, output }));
  });
}

function readSources(folder: string): string {
  const files = readdirSync(folder, { recursive: true, encoding: 'utf8' }).filter((file) => file.endsWith('.ts'));
  return files.map((file) => readFileSync(join(folder, file), 'utf8')).join('\n');
}
