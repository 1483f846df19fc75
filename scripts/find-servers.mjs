import { accessSync, constants, existsSync, readdirSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import { findInCache } from './server-cache.mjs';
import { isAtLeast, OLDEST_POSTGRES, OLDEST_REDIS, readVersion } from './server-versions.mjs';
import { checkProgramIsListed } from './test-programs.mjs';

const homebrew = ['/opt/homebrew', '/usr/local', '/home/linuxbrew/.linuxbrew'];

/** The folder has the libraries of all Java programs. */
const debianLibraries = '/usr/share/java';
/** The first one names the others that it needs, except for a logger, and for what it needs with TLS. */
const debianZooKeeper = ['zookeeper.jar', 'slf4j-simple.jar', 'netty-codec.jar', 'netty-resolver.jar'];

/** @returns {string | undefined} the path of a redis-server binary of a supported version */
export function findRedisServer() {
  checkProgramIsListed('redis');
  const path = process.env.REDIS_SERVER_BIN;
  const expected = `an executable file of Redis ${OLDEST_REDIS} or later`;
  if (path) return requireUsable(path, isSupportedRedis(path), 'REDIS_SERVER_BIN', expected);
  const folders = [...programFolders(), ...cachedFolders('redis')];
  return folders.map((folder) => join(folder, 'redis-server')).find(isSupportedRedis);
}

/** @returns {string | undefined} the path of a pgbouncer binary */
export function findPgBouncer() {
  checkProgramIsListed('pgbouncer');
  const path = process.env.PGBOUNCER_BIN;
  if (path) return requireUsable(path, isExecutable(path), 'PGBOUNCER_BIN', 'an executable file');
  return findProgram('pgbouncer');
}

/** @returns {string | undefined} the path of a mariadbd binary */
export function findMariaDb() {
  checkProgramIsListed('mariadb');
  const path = process.env.MARIADB_BIN;
  if (path) return requireUsable(path, isExecutable(path), 'MARIADB_BIN', 'an executable file');
  return findProgram('mariadbd');
}

/** @returns {string | undefined} the path of an etcd binary */
export function findEtcd() {
  checkProgramIsListed('etcd');
  const path = process.env.ETCD_BIN;
  if (path) return requireUsable(path, isExecutable(path), 'ETCD_BIN', 'an executable file');
  return findProgram('etcd');
}

/** @returns {string | undefined} the path of a nats-server binary */
export function findNatsServer() {
  checkProgramIsListed('nats');
  const path = process.env.NATS_SERVER_BIN;
  if (path) return requireUsable(path, isExecutable(path), 'NATS_SERVER_BIN', 'an executable file');
  return findProgram('nats-server');
}

/** @returns {string | undefined} the path of a mosquitto binary */
export function findMosquitto() {
  checkProgramIsListed('mosquitto');
  const path = process.env.MOSQUITTO_BIN;
  if (path) return requireUsable(path, isExecutable(path), 'MOSQUITTO_BIN', 'an executable file');
  return findProgram('mosquitto');
}

/** @returns {string | undefined} the path of the script that starts RabbitMQ */
export function findRabbitMq() {
  checkProgramIsListed('rabbitmq');
  const path = process.env.RABBITMQ_BIN;
  if (path) return requireUsable(path, isExecutable(path), 'RABBITMQ_BIN', 'an executable file');
  // The script that Debian puts on the path switches to another user.
  return ['/usr/lib/rabbitmq/bin/rabbitmq-server'].find(isExecutable) ?? findProgram('rabbitmq-server');
}

/** @returns {{ java: string, classPath: string } | undefined} how to start ZooKeeper */
export function findZooKeeper() {
  checkProgramIsListed('zookeeper');
  const java = findProgram('java');
  const path = process.env.ZOOKEEPER_LIB;
  const folder = path
    ? requireUsable(path, hasZooKeeper(path), 'ZOOKEEPER_LIB', 'a folder with the .jar files of ZooKeeper')
    : [debianLibraries, ...homebrew.map((root) => join(root, 'opt/zookeeper/libexec/lib'))].find(hasZooKeeper);
  if (!java || !folder) return undefined;
  const names = folder === debianLibraries ? debianZooKeeper : ['*'];
  return { java, classPath: names.map((name) => join(folder, name)).join(delimiter) };
}

/** @returns {string | undefined} the path of a Chromium or Chrome */
export function findChromium() {
  checkProgramIsListed('chromium');
  const path = process.env.CHROMIUM_BIN;
  if (path) return requireUsable(path, isExecutable(path), 'CHROMIUM_BIN', 'an executable file');
  const onMac = ['Chromium', 'Google Chrome'].map((name) => `/Applications/${name}.app/Contents/MacOS/${name}`);
  return findProgram('chromium') ?? findProgram('google-chrome') ?? onMac.find(isExecutable);
}

/** @returns {string | undefined} the path of openssl 3 or later, for the certificates of the tests */
export function findOpenssl() {
  checkProgramIsListed('openssl');
  const path = process.env.OPENSSL_BIN;
  if (path) return requireUsable(path, isExecutable(path), 'OPENSSL_BIN', 'an executable file');
  return findProgram('openssl');
}

/** @returns {string | undefined} the path of promtool, which tests the alert rules */
export function findPromtool() {
  checkProgramIsListed('promtool');
  const path = process.env.PROMTOOL_BIN;
  if (path) return requireUsable(path, isExecutable(path), 'PROMTOOL_BIN', 'an executable file');
  const cached = findInCache('promtool');
  return findProgram('promtool') ?? (cached && join(cached, 'promtool'));
}

/** @returns {string | undefined} the path of libfaketime, which changes the clock of a server */
export function findFaketime() {
  checkProgramIsListed('libfaketime');
  const path = process.env.FAKETIME_LIB;
  if (path) return requireUsable(path, existsSync(path), 'FAKETIME_LIB', 'a file');
  const folders = ['/usr/lib', ...entries('/usr/lib').map((name) => join('/usr/lib', name))];
  return folders.map((folder) => join(folder, 'faketime', 'libfaketime.so.1')).find((file) => existsSync(file));
}

/** @returns {string | undefined} the folder that holds initdb and postgres of a supported version */
export function findPostgresBin() {
  checkProgramIsListed('postgres');
  const path = process.env.POSTGRES_BIN;
  const expected = `a folder with initdb and postgres of PostgreSQL ${OLDEST_POSTGRES} or later`;
  if (path) return requireUsable(path, hasSupportedPostgres(path), 'POSTGRES_BIN', expected);
  const folders = [
    ...newestFirst('/usr/lib/postgresql', /^\d+$/),
    ...pathFolders(),
    ...homebrew.flatMap((root) => newestFirst(join(root, 'opt'), /^postgresql@\d+$/)),
    ...cachedFolders('postgres'),
  ];
  return folders.find(hasSupportedPostgres);
}

/** @returns {string | undefined} the path of micromamba. Its installer defines a shell function, and sets MAMBA_EXE. */
export function findMicromamba() {
  const path = process.env.MAMBA_EXE;
  return path && isExecutable(path) ? path : findProgram('micromamba');
}

export function findProgram(name) {
  return programFolders()
    .map((folder) => join(folder, name))
    .find(isExecutable);
}

/** Includes folders that may be missing in PATH: Debian and Homebrew install some servers to sbin. */
function programFolders() {
  return [
    ...pathFolders(),
    ...['/usr/bin', '/usr/sbin', '/usr/local/bin', '/usr/local/sbin'],
    ...homebrew.flatMap((root) => [join(root, 'bin'), join(root, 'sbin')]),
  ];
}

/** The setup gives each source its own name in the cache, so that an old server doesn't take the place of a newer one. */
function cachedFolders(name) {
  return [name, `${name}-conda-forge`].flatMap((each) => findInCache(each) ?? []);
}

/** @throws Error if an environment variable names something unusable. */
function requireUsable(path, isUsable, variable, expected) {
  if (!isUsable) throw new Error(`${variable} is set to ${path}, which is not ${expected}. Correct it or unset it.`);
  return path;
}

function pathFolders() {
  return (process.env.PATH ?? '').split(delimiter).filter(Boolean);
}

function newestFirst(folder, pattern) {
  const version = (name) => Number(/\d+$/.exec(name)?.[0]);
  return entries(folder)
    .filter((name) => pattern.test(name))
    .sort((a, b) => version(b) - version(a))
    .map((name) => join(folder, name, 'bin'));
}

function entries(folder) {
  try {
    return readdirSync(folder);
  } catch {
    return [];
  }
}

function isSupportedRedis(file) {
  return isExecutable(file) && isAtLeast(readVersion(file), OLDEST_REDIS);
}

function hasSupportedPostgres(folder) {
  return isExecutable(join(folder, 'initdb')) && isAtLeast(readVersion(join(folder, 'postgres')), OLDEST_POSTGRES);
}

function hasZooKeeper(folder) {
  return entries(folder).some((name) => /^zookeeper-\d.*\.jar$/.test(name));
}

function isExecutable(file) {
  try {
    accessSync(file, constants.X_OK);
    return true;
  } catch {
    return false;
  }
}
