import { spawnSync } from 'node:child_process';

/** The oldest servers that the package supports. `docs/compatibility.md` lists them. */
export const OLDEST_REDIS = '6.2';
export const OLDEST_POSTGRES = '14';

/** @type {Map<string, string | undefined>} */
const versions = new Map();

/**
 * @param {string} program the path of a server that has the option `--version`
 * @returns {string | undefined} undefined if the program doesn't run
 */
export function readVersion(program) {
  if (!versions.has(program)) {
    const { stdout } = spawnSync(program, ['--version'], { encoding: 'utf8', stdio: ['ignore', 'pipe', 'ignore'] });
    versions.set(program, /\d+(\.\d+)*/.exec(stdout ?? '')?.[0]);
  }
  return versions.get(program);
}

/**
 * @param {string | undefined} version
 * @param {string} oldest
 */
export function isAtLeast(version, oldest) {
  return version !== undefined && version.localeCompare(oldest, 'en', { numeric: true }) >= 0;
}
