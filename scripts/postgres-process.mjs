import { execFile, spawnSync } from 'node:child_process';
import { cpSync } from 'node:fs';
import { chown, mkdtemp } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { findPostgresBin } from './find-servers.mjs';
import { freePort } from './free-port.mjs';
import { reapWithParent } from './reaper.mjs';
import { removeFolder, startServer } from './server-process.mjs';
import { removePgVariables } from './shell-variables.mjs';

/**
 * Options for `spawn`: PostgreSQL and pgbouncer refuse to run as root, so they run as "nobody" then.
 * @type {{ uid?: number, gid?: number }}
 */
export const unprivileged = process.getuid?.() === 0 ? { uid: 65_534, gid: 65_534 } : {};

/** The text in the output of a PostgreSQL that is ready. */
export const POSTGRES_READY = 'ready to accept connections';

/** Settings for a server with temporary data on this machine. */
const SETTINGS = {
  listen_addresses: '127.0.0.1',
  unix_socket_directories: '',
  fsync: 'off',
  full_page_writes: 'off',
  shared_buffers: '16MB',
};

/**
 * Starts a PostgreSQL with an empty database on a free loopback port. `stop` deletes the database.
 * Removes the `PG…` variables of this process, because clients would apply them to this server.
 * @returns {Promise<{ url: string, stop(): Promise<void> }>}
 */
export async function startPostgres() {
  removePgVariables();
  const folder = await mkdtemp(join(tmpdir(), 'postgres-'));
  try {
    const { command, argsFor, options } = await createCluster(folder);
    const port = await freePort();
    const server = await startServer({ command, args: argsFor(port), folder, options, readyWhen: POSTGRES_READY });
    return {
      url: postgresUrl(port),
      stop: async () => {
        // Shuts down without waiting for clients.
        await server.stop('SIGINT');
        await removeFolder(folder);
      },
    };
  } catch (error) {
    await removeFolder(folder);
    throw error;
  }
}

/**
 * Creates a database cluster, and returns how to start a server for it.
 * @param {string} folder must be empty
 * @param {string} [programs] the folder with initdb and postgres. Default: that of the installed PostgreSQL.
 * @returns {Promise<{ command: string, argsFor(port: number): string[], options: import('node:child_process').CommonSpawnOptions }>}
 */
export async function createCluster(folder, programs) {
  if (unprivileged.uid !== undefined) await chown(folder, unprivileged.uid, unprivileged.gid ?? unprivileged.uid);
  const bin = programs ?? runnableBin(folder);
  const data = join(folder, 'data');
  const env = { PATH: process.env['PATH'], HOME: folder, LC_ALL: 'C', TZ: 'UTC' };
  const options = { ...unprivileged, cwd: folder, env };
  const initOptions = ['-U', 'postgres', '-A', 'trust', '-E', 'UTF8', '--locale=C', '--no-sync'];
  const reaper = reapWithParent(folder);
  const initdb = promisify(execFile)(join(bin, 'initdb'), ['-D', data, ...initOptions], options);
  if (initdb.child.pid !== undefined) reaper.watch(initdb.child.pid);
  await initdb.finally(reaper.done);
  const settings = Object.entries(SETTINGS).flatMap(([name, value]) => ['-c', `${name}=${value}`]);
  return {
    command: join(bin, 'postgres'),
    argsFor: (port) => ['-D', data, '-p', String(port), ...settings],
    options,
  };
}

/** @param {number} port */
export function postgresUrl(port) {
  return `postgres://postgres@127.0.0.1:${port}/postgres`;
}

/**
 * Returns the folder of the server programs. If "nobody" can't read it, because it is in root's home, it is copied
 * first.
 * @param {string} folder
 */
function runnableBin(folder) {
  const bin = findPostgresBin();
  if (!bin) throw new Error('PostgreSQL was not found: run `node scripts/setup.mjs`');
  const trial = spawnSync(join(bin, 'postgres'), ['--version'], { ...unprivileged, cwd: '/', stdio: 'ignore' });
  if (trial.status === 0) return bin;
  const copy = join(folder, 'server');
  cpSync(dirname(bin), copy, { recursive: true, verbatimSymlinks: true });
  return join(copy, 'bin');
}
