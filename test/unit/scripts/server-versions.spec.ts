import { afterEach, beforeEach, describe, expect, it } from '@jest/globals';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, join } from 'node:path';
import { findPostgresBin, findRedisServer } from '../../../scripts/find-servers.mjs';

describe('The search for a server', () => {
  const environment = { ...process.env };
  let root: string;

  beforeEach(() => {
    root = mkdtempSync(join(tmpdir(), 'versions-'));
  });
  afterEach(() => {
    process.env = { ...environment };
    rmSync(root, { recursive: true });
  });

  /** Returns a folder whose programs print this text. */
  function install(output: string): string {
    const folder = mkdtempSync(join(root, 'bin-'));
    for (const name of ['redis-server', 'initdb', 'postgres']) {
      writeFileSync(join(folder, name), `#!/bin/sh\necho '${output}'\n`, { mode: 0o755 });
    }
    return folder;
  }

  it.each(['Redis server v=6.2.0 sha=00000000:0', 'Redis server v=10.0.1', 'Valkey server v=9.1.0'])(
    'passes over Redis 6.0 and a broken program, and finds %s',
    (output) => {
      const supported = install(output);
      delete process.env.REDIS_SERVER_BIN;
      process.env.PATH = [install('Redis server v=6.0.16'), install(''), supported].join(delimiter);
      expect(findRedisServer()).toBe(join(supported, 'redis-server'));
    },
  );

  it.each(['14.0', '18.4 (Debian 18.4-1)', '19beta1'])('accepts PostgreSQL %s', (version) => {
    process.env.POSTGRES_BIN = install(`postgres (PostgreSQL) ${version}`);
    expect(findPostgresBin()).toBe(process.env.POSTGRES_BIN);
  });

  it('refuses a variable that names an old server', () => {
    process.env.REDIS_SERVER_BIN = join(install('Redis server v=6.0.16'), 'redis-server');
    expect(findRedisServer).toThrow('Redis 6.2 or later. Correct it or unset it.');
    process.env.POSTGRES_BIN = install('postgres (PostgreSQL) 9.6.24');
    expect(findPostgresBin).toThrow('PostgreSQL 14 or later. Correct it or unset it.');
  });
});
