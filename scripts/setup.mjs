/**
 * Installs the missing programs of `npm test`. Arguments name further programs, such as `etcd zookeeper`.
 * `--all` installs those of `npm run test:long`.
 */
import { ensureServers } from './install-servers.mjs';
import { TEST_PROGRAMS } from './test-programs.mjs';

/** Debian has no package of micromamba. A test that misses it says so. */
const all = TEST_PROGRAMS['test:long'].filter((name) => name !== 'micromamba');
const further = process.argv.slice(2).flatMap((name) => (name === '--all' ? all : name));

try {
  await ensureServers([...TEST_PROGRAMS.test, ...further], { onSystem: true });
} catch (error) {
  console.error(error.message);
  process.exitCode = 1;
}
