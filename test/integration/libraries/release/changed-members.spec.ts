import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { nodeArguments } from '../../../support/processes/child-process.js';
import { onTestFinished } from '../../../support/on-test-finished.js';
import { oncePerRun } from '../../../support/jest/once-per-run.js';
import { PHRASES } from '../../../support/phrases.js';
import { PostgresServer } from '../../../support/servers/postgres-server.js';
import { runCommand } from '../../packed-package/run-command.js';
import { installLibraries } from '../application.js';
import { DATABASES, type Database } from '../differential/databases.js';

const LATE = 'after the end of its work';

let server: PostgresServer;
let database: Database;
let folder: string;

beforeAll(async () => {
  const load = await installLibraries('versions/current');
  const source = dirname(load.resolve('./package.json'));
  // Hard links copy thousands of files in a moment.
  folder = await oncePerRun('changed libraries', (empty) => runCommand('cp', ['-al', `${source}/.`, empty], empty));
  server = await PostgresServer.start();
  database = await DATABASES.postgres(load, server.url);
});
afterAll(() => database.close().then(() => server.stop()));

/** Writing to the file itself would also change the original. */
async function replaceFile(path: string, text: string): Promise<void> {
  await rm(path);
  await writeFile(path, text);
}

/**
 * Renames a member in the source code of a package, as a later version could.
 * @param scope a pattern for the start of the paths below `node_modules`
 */
async function rename(scope: string, member: RegExp): Promise<void> {
  const root = join(folder, 'node_modules', scope.split('/')[0]!);
  const files = new RegExp(`/node_modules/${scope}`);
  for (const file of await readdir(root, { recursive: true, withFileTypes: true })) {
    const path = join(file.parentPath, file.name);
    if (!file.isFile() || !/\.[cm]?js$/.test(path) || !files.test(path)) continue;
    const text = await readFile(path, 'utf8');
    const changed = text.replaceAll(new RegExp(member, 'g'), '$&Renamed');
    if (changed === text) continue;
    onTestFinished(() => replaceFile(path, text));
    await replaceFile(path, changed);
  }
}

async function warningsOf(library: string): Promise<string[]> {
  await database.reset();
  const program = await nodeArguments('test/integration/libraries/changed-members.ts');
  const output = await runCommand(process.execPath, ['--no-warnings', ...program, library, database.url], folder);
  expect(await database.run('SELECT balance FROM account WHERE id = 1')).toEqual([{ balance: 2 }]);
  return JSON.parse(output);
}

describe('If a library renames a private member, guarded transactions commit, and one warning names it:', () => {
  it.each<[string, RegExp, string | string[], string, string]>([
    ['Prisma', /\b_executeRequest\b/, '@prisma/client', '@prisma/client', LATE],
    ['Prisma', /\b_engineConfig\b/, '@prisma/client', '@prisma/client', 'the schema of the adapter'],
    ['Prisma 8', /(?<=Symbol\(")activitySource/, '@prisma/orm-family-sql', '@prisma/orm-postgres', LATE],
    ['Prisma 8', /(?<=Symbol\(")preparedStatementExecute/, '@prisma/orm-family-sql', '@prisma/orm-postgres', LATE],
    ['TypeORM', /\bdatabaseConnection\b/, 'typeorm', 'typeorm', LATE],
    ['Drizzle', /\bprepareQuery\b/, 'drizzle-orm', 'drizzle-orm', LATE],
    ['Drizzle', /(?<=this\.|this\._\.)session\b/, 'drizzle-orm', 'drizzle-orm', LATE],
    ['Kysely', /\bgetExecutor\b/, 'kysely', 'kysely', LATE],
    ['Kysely', /\bwithPluginAtFront\b/, 'kysely', 'kysely', LATE],
    [
      'Knex',
      /(?<=[cC]lient\.)query\b|(?<= \.)query(?=\(conn,)|(?<=  )query(?=\(connection,)/,
      'knex/lib',
      'knex',
      LATE,
    ],
    [
      'Sequelize',
      /(?<=this\.|transaction\.)connection\b/,
      'sequelize/lib/(transaction|sequelize).js',
      'sequelize',
      LATE,
    ],
    ['postgres.js', /(?<=this\.)strings\b|(?<=\b(q|query|x|value)\.)strings\b/, 'postgres/', 'postgres', LATE],
    ['postgres.js', /(?<!Promise\.)\breject\b/, 'postgres/', 'postgres', LATE],
    // The member belongs to Kysely, which npm can install inside or beside MikroORM.
    ['MikroORM', /\bgetExecutor\b/, ['@mikro-orm', 'kysely'], '@mikro-orm/core', LATE],
  ])('%s, %s', async (library, member, scopes, packageName, effect) => {
    for (const scope of [scopes].flat()) await rename(scope, member);
    const start = `This version of ${packageName} ${PHRASES.unsupportedVersion}`;
    const warnings = await warningsOf(library);
    expect(warnings).toEqual([expect.stringContaining(start)]);
    expect(warnings[0]).toContain(effect);
  });
});
