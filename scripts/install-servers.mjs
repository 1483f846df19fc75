import { installFromCondaForge } from './conda-forge.mjs';
import { installOnSystem, unpackInCache } from './debian-packages.mjs';
import {
  findChromium,
  findEtcd,
  findFaketime,
  findMariaDb,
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

/**
 * @typedef {object} Server
 * @property {() => unknown} find
 * @property {string} debian its packages, separated by spaces
 * @property {string} homebrew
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
    homebrew: 'redis',
    variable: 'REDIS_SERVER_BIN=/path/to/redis-server',
  },
  postgres: {
    find: findPostgresBin,
    withoutRoot: { programs: ['initdb', 'postgres'], conda: 'postgresql=18' },
    debian: 'postgresql',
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
    homebrew: 'libfaketime',
    variable: 'FAKETIME_LIB=/path/to/libfaketime.so.1',
  },
};

/**
 * Installs the servers that are missing: as system packages with `onSystem` if the user is root, and otherwise in the
 * cache of servers.
 * @param {readonly string[]} names
 * @param {{ onSystem: boolean }} options
 * @throws Error with the commands to install them if this is not possible here.
 */
export async function ensureServers(names, { onSystem }) {
  const wanted = [...new Set(names)].map(serverOf);
  const missing = () => wanted.filter(({ find }) => !find());
  const hasApt = findProgram('apt-get') !== undefined;

  const packages = missing().flatMap(({ debian, isOnlyCached }) => (isOnlyCached ? [] : debian.split(' ')));
  if (packages.length > 0 && hasApt && onSystem && process.getuid?.() === 0) {
    await attempt(`installing ${packages.join(' ')} with apt-get`, () => installOnSystem(packages));
  }
  for (const { name, find, debian, withoutRoot } of missing()) {
    if (!withoutRoot) continue;
    const { programs, conda } = withoutRoot;
    if (hasApt)
      await attempt(`downloading ${debian} with apt-get`, () => unpackInCache(name, debian.split(' '), programs));
    if (conda && !find() && findProgram('micromamba')) {
      await attempt(`installing ${conda} from conda-forge`, () => installFromCondaForge(conda, name));
    }
  }
  if (missing().length > 0) throw new Error(missing().map(instructionsFor).join('\n\n'));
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

/** @param {Server & { name: string }} server */
function instructionsFor({ name, debian, homebrew, variable }) {
  return [
    `${name} is missing and could not be installed automatically. Install it with`,
    `  Linux (Debian, Ubuntu): sudo apt-get update && sudo apt-get install -y ${debian}`,
    `  macOS:                  brew install ${homebrew}`,
    `or set its path: ${variable}`,
  ].join('\n');
}
