import { installFromCondaForge } from './conda-forge.mjs';
import { installOnSystem, readOfferedVersions, unpackInCache } from './debian-packages.mjs';
import {
  findChromium,
  findEtcd,
  findFaketime,
  findMariaDb,
  findMicromamba,
  findMosquitto,
  findNatsServer,
  findOpenssl,
  findPgBouncer,
  findPostgresBin,
  findProgram,
  findPromtool,
  findRabbitMq,
  findRedisServer,
  findZooKeeper,
} from './find-servers.mjs';
import { installWithHomebrew } from './homebrew.mjs';
import { isAtLeast, OLDEST_POSTGRES, OLDEST_REDIS } from './server-versions.mjs';

/**
 * @typedef {object} Server
 * @property {() => unknown} find
 * @property {string} debian its packages, separated by spaces. The first one has the version of the server.
 * @property {{ version: string, repository: string }} [oldest] the oldest supported version, and where newer packages are
 * @property {string} [homebrew] the arguments of `brew install`. Without them, the tests can use the program only on Linux.
 * @property {string} variable
 * @property {{ programs: string[], conda?: string }} [withoutRoot] what to install in the cache of servers
 * @property {true} [isOnlyCached] its package would add a service to the system that the tests don't need
 */

/** @type {Record<string, Server>} */
const servers = {
  redis: {
    find: findRedisServer,
    withoutRoot: { programs: ['redis-server'], conda: 'redis-server=8' },
    debian: 'redis-server redis-tools',
    oldest: { version: OLDEST_REDIS, repository: 'https://redis.io/downloads/' },
    homebrew: 'redis',
    variable: 'REDIS_SERVER_BIN=/path/to/redis-server',
  },
  postgres: {
    find: findPostgresBin,
    withoutRoot: { programs: ['initdb', 'postgres'], conda: 'postgresql=18' },
    debian: 'postgresql',
    oldest: { version: OLDEST_POSTGRES, repository: 'https://www.postgresql.org/download/' },
    homebrew: 'postgresql@17',
    variable: 'POSTGRES_BIN=/folder/with/initdb/and/postgres',
  },
  pgbouncer: {
    find: findPgBouncer,
    debian: 'pgbouncer',
    homebrew: 'pgbouncer',
    variable: 'PGBOUNCER_BIN=/path/to/pgbouncer',
  },
  mariadb: {
    find: findMariaDb,
    debian: 'mariadb-server-core',
    homebrew: 'mariadb',
    variable: 'MARIADB_BIN=/path/to/mariadbd',
  },
  etcd: {
    find: findEtcd,
    debian: 'etcd-server',
    homebrew: 'etcd',
    variable: 'ETCD_BIN=/path/to/etcd',
  },
  zookeeper: {
    find: findZooKeeper,
    debian: 'libzookeeper-java default-jre-headless',
    homebrew: 'zookeeper',
    variable: 'ZOOKEEPER_LIB=/folder/with/its/jar/files',
  },
  rabbitmq: {
    find: findRabbitMq,
    debian: 'rabbitmq-server',
    homebrew: 'rabbitmq',
    variable: 'RABBITMQ_BIN=/path/to/rabbitmq-server',
  },
  nats: {
    find: findNatsServer,
    debian: 'nats-server',
    homebrew: 'nats-server',
    variable: 'NATS_SERVER_BIN=/path/to/nats-server',
  },
  mosquitto: {
    find: findMosquitto,
    debian: 'mosquitto',
    homebrew: 'mosquitto',
    variable: 'MOSQUITTO_BIN=/path/to/mosquitto',
  },
  chromium: {
    find: findChromium,
    debian: 'chromium',
    homebrew: '--cask chromium',
    variable: 'CHROMIUM_BIN=/path/to/chromium',
  },
  openssl: {
    find: findOpenssl,
    debian: 'openssl',
    homebrew: 'openssl@3',
    variable: 'OPENSSL_BIN=/path/to/openssl',
  },
  promtool: {
    find: findPromtool,
    // The package of conda-forge has only the server.
    withoutRoot: { programs: ['promtool'] },
    isOnlyCached: true,
    debian: 'prometheus',
    homebrew: 'prometheus',
    variable: 'PROMTOOL_BIN=/path/to/promtool',
  },
  libfaketime: {
    find: findFaketime,
    debian: 'libfaketime',
    variable: 'FAKETIME_LIB=/path/to/libfaketime.so.1',
  },
};

/**
 * Installs the servers that are missing or too old: in the cache of servers, or with `onSystem` also as system packages,
 * which come from apt if the user is root, and from Homebrew on macOS.
 * @param {readonly string[]} names
 * @param {{ onSystem: boolean }} options
 * @throws Error with the commands to install them if this is not possible here.
 */
export async function ensureServers(names, { onSystem }) {
  const wanted = [...new Set(names)].map(serverOf);
  const missing = () => wanted.filter(({ find }) => !find());
  if (process.platform === 'win32' && missing().length > 0) throw new Error(instructionsForWindows(missing()));
  const hasApt = findProgram('apt-get') !== undefined;
  const outdated = hasApt ? findOutdatedPackages(missing()) : new Map();

  const packages = missing()
    .filter(({ name, isOnlyCached }) => !isOnlyCached && !outdated.has(name))
    .flatMap(({ debian }) => debian.split(' '));
  if (packages.length > 0 && hasApt && onSystem && process.getuid?.() === 0) {
    await attempt(`installing ${packages.join(' ')} with apt-get`, () => installOnSystem(packages));
  }
  for (const { name, find, debian, withoutRoot } of missing()) {
    if (!withoutRoot) continue;
    const { programs, conda } = withoutRoot;
    if (hasApt && !outdated.has(name))
      await attempt(`downloading ${debian} with apt-get`, () => unpackInCache(name, debian.split(' '), programs));
    if (conda && !find() && findMicromamba()) {
      await attempt(`installing ${conda} from conda-forge`, () => installFromCondaForge(conda, `${name}-conda-forge`));
    }
  }
  // Homebrew comes last, because micromamba changes nothing outside of the cache.
  const brew = onSystem && process.platform === 'darwin' ? findProgram('brew') : undefined;
  for (const { homebrew } of missing()) {
    if (!brew || !homebrew) continue;
    await attempt(`installing ${homebrew} with Homebrew`, () => installWithHomebrew(brew, homebrew));
  }
  const instructions = missing().map((server) => instructionsFor(server, outdated.get(server.name)));
  if (instructions.length > 0) throw new Error(instructions.join('\n\n'));
}

/**
 * Finds the servers that apt has only in a version that is too old, so that they are not installed in vain.
 * @param {readonly (Server & { name: string })[]} missing
 * @returns {Map<string, string>} that version, by the name of the server
 */
function findOutdatedPackages(missing) {
  const outdated = new Map();
  const checked = missing.flatMap(({ name, debian, oldest }) =>
    oldest ? { name, mainPackage: debian.replace(/ .*/, ''), oldest } : [],
  );
  if (checked.length === 0) return outdated;
  const offered = readOfferedVersions(checked.map(({ mainPackage }) => mainPackage));
  for (const { name, mainPackage, oldest } of checked) {
    const version = offered.get(mainPackage);
    if (version !== undefined && !isAtLeast(version, oldest.version)) outdated.set(name, version);
  }
  return outdated;
}

/** @param {string} name */
function serverOf(name) {
  const server = servers[name];
  if (!server) throw new Error(`Unknown program "${name}". Give --all, or any of: ${Object.keys(servers).join(' ')}`);
  return { name, ...server };
}

/**
 * Only prints a failure, because the next source may have the server.
 * @param {string} description
 * @param {() => unknown} install
 */
async function attempt(description, install) {
  console.log(`setup: ${description}`);
  try {
    await install();
  } catch (error) {
    console.error(`setup: ${error.message}`);
  }
}

/**
 * @param {Server & { name: string }} server
 * @param {string} [outdatedVersion] the version that apt has, if it is too old
 */
function instructionsFor({ name, debian, homebrew, variable, oldest }, outdatedVersion) {
  const needed = oldest ? `${name} ${oldest.version} or later` : name;
  if (oldest && outdatedVersion) {
    return [
      `${needed} is missing, and apt has only version ${outdatedVersion}. To get a newer one,`,
      '  install micromamba (https://mamba.readthedocs.io), and run this command again,',
      `  or install the server from ${oldest.repository},`,
      `  or set its path: ${variable}`,
    ].join('\n');
  }
  const isMac = process.platform === 'darwin';
  if (isMac && !homebrew)
    return `The tests with ${name} need Linux. Run this command in a container or a virtual machine.`;
  return [
    `${needed} is missing and could not be installed automatically. Install it with`,
    isMac
      ? `  Homebrew (https://brew.sh): brew install ${homebrew}`
      : `  Linux (Debian, Ubuntu): sudo apt-get update && sudo apt-get install -y ${debian}`,
    `or set its path: ${variable}`,
  ].join('\n');
}

/** @param {readonly { name: string }[]} missing */
function instructionsForWindows(missing) {
  return [
    `This command starts ${missing.map(({ name }) => name).join(' and ')}, for which Windows needs WSL. To use it,`,
    '  run `wsl --install` (https://learn.microsoft.com/windows/wsl/install),',
    '  install Node and clone the project inside WSL, and run `npm ci` and this command there',
  ].join('\n');
}
