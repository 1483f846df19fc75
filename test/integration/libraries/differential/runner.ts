/** Runs in a process of its own: Jest can't load all these libraries, and no error of a connection may end it. */
import { createRequire } from 'node:module';
import { setTimeout } from 'node:timers/promises';
import { fencedTransaction } from '../../../../lib/fencing/index.js';
import { PHRASES } from '../../../support/phrases.js';
import { DATABASES, type Database } from './databases.js';
import { checksOf } from './guard-checks.js';
import type { Client, Context, Program, Server } from './subject.js';
import { programsOf, SUBJECTS } from './subjects.js';

let current: { library: string; server: Server; client: Client; database: Database };

const warnings: string[] = [];
process.on('warning', ({ message }) => warnings.push(message));

export function takeVersionWarnings(): string[] {
  return warnings.splice(0).filter((message) => message.includes(PHRASES.unsupportedVersion));
}

/** @param manifest the path of the `package.json` of the installed libraries */
export async function open(manifest: string, library: string, server: Server, url: string): Promise<void> {
  const load = createRequire(manifest);
  const database = await DATABASES[server](load, url);
  current = { library, server, database, client: await SUBJECTS[library]!.open(load, server, database.url) };
}

export async function close(): Promise<void> {
  // Some libraries wait forever for a connection that the server has ended, also after their own transaction.
  await Promise.race([current.client.close(), setTimeout(500)]);
  await current.database.close();
}

export async function compare(name: string): Promise<{ own: object; guarded: object }> {
  const { library, server, client } = current;
  const program = programsOf(library, server)[name]!;
  const fence = { resource: 'account', token: 1 };
  return {
    own: await observe(program, (work, options, db) => client.own(work, options, db)),
    guarded: await observe(program, (work, options, db = client.root) =>
      fencedTransaction(db as any, fence, work, options),
    ),
  };
}

export async function check(name: string): Promise<string> {
  await current.database.reset();
  await checksOf(current.library)[name]!(current.client, current.database);
  return 'passed';
}

async function observe(program: Program, transaction: Context['transaction']): Promise<object> {
  const { client, server, database } = current;
  await database.reset();
  let rowsBefore = await database.rowsRead();
  const restartCount = async (): Promise<void> => void (rowsBefore = await database.rowsRead());
  const outcome = await program({ client, server, transaction, restartCount }).then(
    (result) => ({ result }),
    // Prisma begins its messages with the lines of the caller.
    ({ name, code, message }) => ({ error: { name, code, message: message.trim().split('\n').at(-1) } }),
  );
  const rowsRead = (await database.rowsRead()) - rowsBefore;
  const observed = { ...outcome, rowsRead, rows: await database.rows() };
  return JSON.parse(JSON.stringify(observed, (_key, value) => (typeof value === 'bigint' ? `${value}n` : value)));
}
