/**
 * `npm run test:earlier -- <version> [arguments of Jest]` runs the unchanged tests of a release against the last commit.
 * It works in a temporary clone, because it replaces tests and pages.
 */
import { execFileSync, spawnSync } from 'node:child_process';
import { existsSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { findRelease, RELEASE_NAMES, RELEASES } from '../../support/releases.js';

const TESTS = ['test/integration/nest', 'test/integration/libraries'];
/** The tests run examples of the manual, so they need the pages of their release, and the helpers that read them. */
const MANUAL = ['docs', 'test/integration/docs'];
const HELPER_FOLDERS = ['servers', 'clients', 'proxies', 'locks', 'processes', 'jest'];

const [version = '', ...jestArguments] = process.argv.slice(2);
const release = findRelease(version);
if (release === undefined) {
  console.error(`Give one of these releases: ${RELEASE_NAMES.join(', ')}.`);
  process.exit(64);
}

const clone = mkdtempSync(join(tmpdir(), 'earlier-tests-'));
const inClone = { cwd: clone, stdio: 'inherit' } as const;
try {
  execFileSync('git', ['clone', '--quiet', process.cwd(), '.'], inClone);
  execFileSync('npm', ['ci', '--prefer-offline', '--no-audit', '--no-fund', '--loglevel=error'], inClone);
  execFileSync('git', ['rm', '-r', '--quiet', ...TESTS], inClone);
  execFileSync('git', ['checkout', '--quiet', RELEASES[release], '--', ...MANUAL, ...TESTS], inClone);
  addFormerHelperPaths(join(clone, 'test/support'));
  const hasOwnPath = jestArguments[0]?.startsWith('-') === false;
  const args = [...(hasOwnPath ? [] : TESTS), ...jestArguments, '--selectProjects', 'nest', 'integration'];
  process.exitCode = spawnSync('npm', ['run', '-s', 'jest', '--', ...args], inClone).status ?? 1;
} finally {
  rmSync(clone, { recursive: true, force: true });
}

/**
 * Up to 0.9.0, the helpers had no subfolders.
 * @param support the folder of the helpers
 */
function addFormerHelperPaths(support: string): void {
  for (const folder of HELPER_FOLDERS) {
    for (const file of readdirSync(join(support, folder))) {
      const formerPath = join(support, file);
      if (!existsSync(formerPath)) writeFileSync(formerPath, `export * from './${folder}/${file}';\n`);
    }
  }
}
