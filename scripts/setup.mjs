/**
 * Installs Redis and PostgreSQL if they are missing. Arguments name further programs, such as `etcd zookeeper`.
 * `--all` installs everything that the tests need, except for the servers that they take from conda-forge.
 */
import { ensureServers, SERVER_NAMES } from './install-servers.mjs';

const further = process.argv.slice(2).flatMap((name) => (name === '--all' ? SERVER_NAMES : name));

try {
  await ensureServers(['redis', 'postgres', ...further], { onSystem: true });
} catch (error) {
  console.error(error.message);
  process.exitCode = 1;
}
