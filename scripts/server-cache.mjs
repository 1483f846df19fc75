import { existsSync, lstatSync } from 'node:fs';
import { chmod, mkdir, mkdtemp, rm, symlink } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { removeFolder } from './server-process.mjs';

const uid = process.getuid?.() ?? 0;

/** It is outside of the project, because servers that run as "nobody" can't read the home folder of root. */
const cache = join(tmpdir(), `nestjs-fenced-lock-servers-${uid}`);

/**
 * @param {string} name
 * @returns {string | undefined} the folder with the programs of a complete installation
 */
export function findInCache(name) {
  const bin = join(cache, name, 'bin');
  return existsSync(bin) && isOwnCache() ? bin : undefined;
}

/**
 * Installs programs, unless an earlier call has. Several processes may call this at once.
 * @param {string} name
 * @param {(prefix: string) => Promise<unknown>} install creates the folder `prefix`, with the programs in its `bin`
 * @returns {Promise<string>} the folder of the programs
 */
export async function installInCache(name, install) {
  await mkdir(cache, { recursive: true, mode: 0o755 });
  if (!isOwnCache()) throw new Error(`${cache} belongs to another user. Set TMPDIR to your own folder.`);
  const link = join(cache, name);
  if (findInCache(name)) return join(link, 'bin');
  // A cleanup of temporary files may have left only the link.
  await rm(link, { force: true });
  // Programs contain the path of their installation, so it can't be renamed. A link shows that it is complete.
  const folder = await mkdtemp(`${link}-`);
  const prefix = join(folder, 'env');
  try {
    await chmod(folder, 0o755);
    await install(prefix);
    await symlink(prefix, link);
  } catch (error) {
    await removeFolder(folder);
    if (!findInCache(name)) throw error;
  }
  return join(link, 'bin');
}

/** Any user can create a folder with this name, and put programs there. */
function isOwnCache() {
  return lstatSync(cache).uid === uid;
}
