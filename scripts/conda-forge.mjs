import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { findMicromamba } from './find-servers.mjs';
import { installInCache } from './server-cache.mjs';
import { checkProgramIsListed } from './test-programs.mjs';

/** A timeout for test hooks that may have to download a server. */
export const INSTALL_LIMIT_MS = 300_000;

/**
 * Installs a package of conda-forge with micromamba, unless an earlier call has.
 * @param {string} spec the package and the start of its version, such as `valkey-server=9`
 * @param {string} [name] its name in the cache of servers
 * @returns {Promise<string>} the folder of its programs
 */
export function installFromCondaForge(spec, name = spec.replace(/[^\w.-]/g, '-')) {
  checkProgramIsListed('micromamba');
  return installInCache(name, async (prefix) => {
    const micromamba = findMicromamba();
    if (!micromamba) {
      throw new Error(
        `${spec} comes from conda-forge. Install micromamba (https://mamba.readthedocs.io), and run this command again.`,
      );
    }
    const args = ['create', '--quiet', '--yes', '--prefix', prefix, '--override-channels', '-c', 'conda-forge', spec];
    try {
      await promisify(execFile)(micromamba, args, { timeout: INSTALL_LIMIT_MS });
    } catch (error) {
      throw new Error(`${spec} could not be installed from conda-forge. ${error.message}`, { cause: error });
    }
  });
}
