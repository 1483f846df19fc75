import { spawn } from 'node:child_process';
import { mkdtemp } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createCluster } from '../../../scripts/postgres-process.mjs';

/** Creates one database cluster that each `PostgresServer` of this run copies, which is much faster than initdb. */
export default async function createTemplate() {
  if (process.env['POSTGRES_TEMPLATE']) return;
  const folder = await mkdtemp(join(tmpdir(), 'postgres-template-'));
  // The input of this shell closes however Jest ends.
  spawn('/bin/sh', ['-c', 'read -r _; rm -rf "$0"', folder], {
    stdio: ['pipe', 'ignore', 'ignore'],
    detached: true,
  }).unref();
  const { command, argsFor, options } = await createCluster(folder);
  process.env['POSTGRES_TEMPLATE'] = JSON.stringify({ folder, command, args: argsFor(5432), options });
}
