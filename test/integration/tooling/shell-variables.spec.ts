import { describe, expect, it } from '@jest/globals';
import { execFileSync } from 'node:child_process';

const SHELL = {
  PGSSLMODE: 'require',
  PGOPTIONS: '-c default_transaction_read_only=on',
  PGBOUNCER_BIN: '/opt/pgbouncer',
  DATABASE_URL: 'postgres://own-database',
  REDIS_URL: 'redis://own-cache',
};

function runInShell(program: string, testGroup?: string): string {
  return execFileSync(process.execPath, ['--input-type=module', '--eval', program], {
    cwd: new URL('../../../', import.meta.url),
    env: { ...process.env, ...SHELL, TEST_GROUP: testGroup },
    encoding: 'utf8',
  }).trim();
}

function variablesAfter(file: string, testGroup?: string): string[] {
  const names = runInShell(`import './${file}'; console.log(Object.keys(process.env).join());`, testGroup).split(',');
  return Object.keys(SHELL).filter((name) => names.includes(name));
}

describe("The connection settings in a developer's shell", () => {
  it("don't reach the tests", () => {
    expect(variablesAfter('jest.config.mjs')).toEqual(['PGBOUNCER_BIN']);
  });

  it("don't reach pg in labs and benchmarks", () => {
    expect(variablesAfter('test/support/processes/ts-loader.mjs')).toEqual([
      'PGBOUNCER_BIN',
      'DATABASE_URL',
      'REDIS_URL',
    ]);
  });

  it('reach a program if a test sets them', () => {
    expect(variablesAfter('test/support/processes/ts-loader.mjs', 'test')).toEqual(Object.keys(SHELL));
  });

  it("don't apply to the PostgreSQL that the sample starts", () => {
    const isReadOnly = runInShell(`
      import pg from 'pg';
      import { startPostgres } from './scripts/postgres-process.mjs';

      const server = await startPostgres();
      const client = new pg.Client(server.url);
      await client.connect();
      const { rows } = await client.query('show transaction_read_only');
      console.log(rows[0].transaction_read_only);
      await client.end();
      await server.stop();
    `);
    expect(isReadOnly).toBe('off');
  });
});
