import { ok } from 'node:assert';
import { mkdtemp, writeFile } from 'node:fs/promises';
import { tmpdir, userInfo } from 'node:os';
import { join } from 'node:path';
import { installFromCondaForge } from '../../../scripts/conda-forge.mjs';
import { findMariaDb } from '../../../scripts/find-servers.mjs';
import { ensureServers } from '../../../scripts/install-servers.mjs';
import { eventually } from '../../support/eventually.js';
import { freePort } from '../../support/servers/free-port.js';
import { ManagedProcess, removeFolder } from '../../support/processes/managed-process.js';
import { runCommand } from '../packed-package/run-command.js';
import type { Load } from './application.js';

export interface Database {
  /** For SQLite, the path of the file. */
  readonly url: string;
  stop(): Promise<void>;
}

const newFolder = (): Promise<string> => mkdtemp(join(tmpdir(), 'database-'));

export async function createSqlite(): Promise<Database> {
  const folder = await newFolder();
  return { url: join(folder, 'app.db'), stop: () => removeFolder(folder) };
}

export async function startMysql(): Promise<Database> {
  const program = join(await installFromCondaForge('mysql-server=9.6.0'), 'mysqld');
  const folder = await newFolder();
  await runCommand(program, [...mysqlArguments(folder), '--initialize-insecure'], folder);
  return launchMysql(program, folder, '--mysqlx=OFF');
}

export async function startMariaDb(): Promise<Database> {
  await ensureServers(['mariadb'], { onSystem: true });
  return launchMysql(findMariaDb()!, await newFolder(), '--skip-grant-tables');
}

export async function startMongo(...args: string[]): Promise<Database> {
  const program = join(await installFromCondaForge('mongodb=8.3.7'), 'mongod');
  const folder = await newFolder();
  const all = [`--dbpath=${folder}`, '--bind_ip=127.0.0.1', '--nounixsocket', ...args];
  const { port, stop } = await launch(program, all, folder, 'Waiting for connections');
  return { url: `mongodb://127.0.0.1:${port}/app?directConnection=true`, stop };
}

/** Transactions need a replica set. This one has a single member. */
export async function startMongoReplicaSet(load: Load, ...args: string[]): Promise<Database> {
  const server = await startMongo('--replSet=rs', ...args);
  const client = new (load('mongodb').MongoClient)(server.url);
  const admin = client.db('admin');
  await admin.command({ replSetInitiate: { _id: 'rs', members: [{ _id: 0, host: new URL(server.url).host }] } });
  await eventually(async () => ok((await admin.command({ hello: 1 })).isWritablePrimary), { timeoutMs: 60_000 });
  await client.close();
  return server;
}

function mysqlArguments(folder: string): string[] {
  return [
    '--no-defaults',
    `--user=${userInfo().username}`,
    `--datadir=${folder}`,
    '--innodb-flush-log-at-trx-commit=0',
  ];
}

async function launchMysql(program: string, folder: string, option: string): Promise<Database> {
  const script = join(folder, 'init.sql');
  await writeFile(script, 'CREATE DATABASE IF NOT EXISTS app;\n');
  const args = [
    ...mysqlArguments(folder),
    option,
    '--bind-address=127.0.0.1',
    `--socket=${join(folder, 'socket')}`,
    `--init-file=${script}`,
  ];
  const { port, stop } = await launch(program, args, folder, 'ready for connections');
  return { url: `mysql://root@127.0.0.1:${port}/app`, stop };
}

async function launch(
  program: string,
  args: string[],
  folder: string,
  ready: string,
): Promise<{ port: number; stop: Database['stop'] }> {
  for (let attemptsLeft = 5; ; attemptsLeft--) {
    const port = await freePort();
    const server = await ManagedProcess.start(program, [...args, `--port=${port}`], { ownFolder: folder });
    const stop = (): Promise<void> => server.kill().then(() => removeFolder(folder));
    try {
      await server.waitForOutput(ready);
      return { port, stop };
    } catch (error) {
      if (attemptsLeft > 0 && /already in use/i.test(String(error))) continue;
      await stop();
      throw error;
    }
  }
}
