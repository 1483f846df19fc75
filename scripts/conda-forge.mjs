import { execFile } from 'node:child_process';
import { existsSync } from 'node:fs';
import { chmod, lstat, mkdir, mkdtemp, symlink } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { removeFolder } from './server-process.mjs';

/** A timeout for test hooks that may have to download a server. */
export const INSTALL_LIMIT_MS = 300_000;

/**
 * Installs a package of conda-forge with micromamba, unless an earlier call has. Several processes may call this at once.
 * @param {string} spec the package and the start of its version, such as `valkey-server=9`
 * @returns {Promise<string>} the folder of its programs
 */
export async function installFromCondaForge(spec) {
  const link = join(await cacheFolder(), spec.replace(/[^\w.-]/g, '-'));
  if (existsSync(link)) return join(link, 'bin');
  // Programs contain the path of their installation, so it can't be renamed. A link shows that it is complete.
  const folder = await mkdtemp(`${link}-`);
  const prefix = join(folder, 'env');
  try {
    await chmod(folder, 0o755);
    const args = ['create', '--quiet', '--yes', '--prefix', prefix, '--override-channels', '-c', 'conda-forge', spec];
    await promisify(execFile)('micromamba', args, { timeout: INSTALL_LIMIT_MS });
    await symlink(prefix, link);
  } catch (error) {
    await removeFolder(folder);
    if (!existsSync(link)) {
      const remedy = 'Check that micromamba is in PATH, or run `npm test`, which does not need it.';
      throw new Error(`${spec} could not be installed from conda-forge. ${remedy}`, { cause: error });
    }
  }
  return join(link, 'bin');
}

/**
 * Returns a folder outside of the project, because servers that run as "nobody" can't read the home folder of root.
 * @returns {Promise<string>}
 */
async function cacheFolder() {
  const uid = process.getuid?.() ?? 0;
  const folder = join(tmpdir(), `nestjs-fenced-lock-servers-${uid}`);
  await mkdir(folder, { recursive: true, mode: 0o755 });
  if ((await lstat(folder)).uid !== uid)
    throw new Error(`${folder} belongs to another user. Set TMPDIR to your own folder.`);
  return folder;
}
