import { spawnSync } from 'node:child_process';

/** The developer's data may depend on the versions that are installed already. */
const KEEP_INSTALLED_VERSIONS = { HOMEBREW_NO_INSTALL_UPGRADE: '1', HOMEBREW_NO_INSTALL_CLEANUP: '1' };

/**
 * Installs a package without starting its service.
 * @param {string} brew the path of Homebrew's program
 * @param {string} formula the arguments of `brew install`, separated by spaces
 */
export function installWithHomebrew(brew, formula) {
  const { status, signal, error } = spawnSync(brew, ['install', ...formula.split(' ')], {
    env: { ...process.env, ...KEEP_INSTALLED_VERSIONS },
    stdio: ['ignore', 'inherit', 'inherit'],
  });
  if (status !== 0) throw new Error(`brew failed: ${error?.message ?? signal ?? `exit code ${status}`}`);
}
