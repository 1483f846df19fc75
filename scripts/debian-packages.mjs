import { spawnSync } from 'node:child_process';
import { chmodSync, existsSync, mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { installInCache } from './server-cache.mjs';

const INSTALL = ['install', '--yes', '--no-install-recommends'];

/**
 * Asks apt which versions it would install. Any user can do this.
 * @param {string[]} packages
 * @returns {Map<string, string | undefined>} versions such as `6.0.16`, by the name of the package
 */
export function readOfferedVersions(packages) {
  const folder = mkdtempSync(join(tmpdir(), 'apt-'));
  try {
    // For root, apt downloads as another user.
    chmodSync(folder, 0o755);
    const options = update(createOwnLists(folder));
    const versionOf = (/** @type {string} */ name) => {
      const { stdout } = spawnSync('apt-cache', [...options, 'show', '--no-all-versions', name], { encoding: 'utf8' });
      return /^Version: (?:\d+:)?([\d.]+)/m.exec(stdout ?? '')?.[1];
    };
    return new Map(packages.map((name) => [name, versionOf(name)]));
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
}

/**
 * Installs system packages without starting their services. Only root can do this.
 * @param {string[]} packages
 */
export function installOnSystem(packages) {
  const policy = '/usr/sbin/policy-rc.d';
  const hasPolicy = existsSync(policy);
  if (!hasPolicy) writeFileSync(policy, '#!/bin/sh\nexit 101\n', { mode: 0o755 });
  try {
    run('apt-get', [...update(['DPkg::Lock::Timeout=120']), ...INSTALL, ...packages]);
  } finally {
    if (!hasPolicy) rmSync(policy, { force: true });
  }
}

/**
 * Unpacks packages into the cache of servers, with the dependencies that the system lacks. Any user can do this, and
 * apt checks the signatures as usual.
 * @param {string} name the name in the cache
 * @param {string[]} packages
 * @param {readonly string[]} programs
 * @returns {Promise<string>} the folder of the programs
 */
export function unpackInCache(name, packages, programs) {
  return installInCache(name, async (prefix) => {
    const downloads = join(prefix, 'apt');
    const root = join(prefix, 'root');
    for (const archive of download(packages, downloads)) run('dpkg-deb', ['--extract', archive, root]);
    rmSync(downloads, { recursive: true });
    mkdirSync(join(prefix, 'bin'));
    for (const program of programs) {
      const launcher = join(prefix, 'bin', program);
      writeFileSync(launcher, launcherScript(root, program), { mode: 0o755 });
      run(launcher, ['--version']);
    }
  });
}

/**
 * @param {string[]} packages
 * @param {string} folder
 * @returns {string[]} the paths of the archives
 */
function download(packages, folder) {
  const options = update(createOwnLists(folder));
  // Without --reinstall, an installed redis-tools would be left out, and redis-server is only a link to a file of it.
  run('apt-get', [...options, ...INSTALL, '--download-only', '--reinstall', ...packages]);
  return pathsIn(join(folder, 'archives')).filter((path) => path.endsWith('.deb'));
}

/**
 * The package lists of the system may be old, and only root can update them.
 * @param {string} folder
 * @returns {string[]} the settings that make apt keep its lists and archives in this folder
 */
function createOwnLists(folder) {
  const lists = join(folder, 'lists');
  const archives = join(folder, 'archives');
  for (const each of [lists, archives]) mkdirSync(join(each, 'partial'), { recursive: true });
  return [
    `Dir::State::lists=${lists}`,
    `Dir::Cache=${folder}`,
    `Dir::Cache::archives=${archives}`,
    'Debug::NoLocking=1',
  ];
}

/**
 * Returns a script that runs an unpacked program with the unpacked libraries, under the process id of the script.
 * @param {string} root
 * @param {string} program
 */
function launcherScript(root, program) {
  const path = [join(root, 'usr'), ...pathsIn(join(root, 'usr/lib/postgresql'))]
    .map((folder) => join(folder, 'bin', program))
    .find((file) => existsSync(file));
  if (!path) throw new Error(`The downloaded packages don't contain ${program}.`);
  const libraries = ['lib', 'usr/lib'].flatMap((folder) => pathsIn(join(root, folder)));
  const searchPath = libraries.filter((folder) => /-linux-\w+$/.test(folder)).join(':');
  return `#!/bin/sh\nexport LD_LIBRARY_PATH=${quote(searchPath)}\nexec ${quote(path)} "$@"\n`;
}

/**
 * Updates the package lists.
 * @param {string[]} settings
 * @returns {string[]} the options for further commands with these settings
 */
function update(settings) {
  const options = ['-qq', ...['Acquire::Retries=3', ...settings].flatMap((setting) => ['-o', setting])];
  // The update fails if any source is broken, even one that these packages don't come from.
  spawnSync('apt-get', [...options, 'update'], { stdio: ['ignore', 'inherit', 'inherit'] });
  return options;
}

/** @param {string} command @param {string[]} args */
function run(command, args) {
  const env = { ...process.env, DEBIAN_FRONTEND: 'noninteractive' };
  const { status, signal, error } = spawnSync(command, args, { env, stdio: ['ignore', 'inherit', 'inherit'] });
  if (status !== 0) throw new Error(`${command} failed: ${error?.message ?? signal ?? `exit code ${status}`}`);
}

/** @param {string} folder */
function pathsIn(folder) {
  return existsSync(folder) ? readdirSync(folder).map((name) => join(folder, name)) : [];
}

/** @param {string} text */
function quote(text) {
  return `'${text.replaceAll("'", `'\\''`)}'`;
}
