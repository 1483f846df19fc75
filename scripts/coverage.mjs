/**
 * Shows which branches of `lib` no test reaches. Jest gets the arguments, so a path selects the tests as usual.
 * Only code in Jest's own processes is counted, and not the programs and simulations that a test starts.
 */
import { spawnSync } from 'node:child_process';
import { existsSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';

/** The code in these folders decides about grants, losses, runs and messages. */
const FOLDERS = ['locks', 'stores/redis', 'stores/postgres', 'jobs/planning', 'jobs/record', 'nest/messages'];
/** The first runs an installed copy of the package, and the counters would disturb the times that the second checks. */
const IGNORED_PROJECTS = ['packed-package', 'real-time'];

const root = fileURLToPath(new URL('..', import.meta.url));
const summaryFile = join(root, 'coverage', 'coverage-summary.json');

// If Jest ends early, the figures of an earlier run must not be printed.
rmSync(summaryFile, { force: true });
const jestArguments = [
  ...process.argv.slice(2),
  '--coverage',
  '--collectCoverageFrom=lib/**/*.ts',
  // These files run in the browser, or are replaced by the build.
  '--collectCoverageFrom=!lib/dashboard/{page/**,page-bundle.ts}',
  ...['html', 'json', 'json-summary'].map((reporter) => `--coverageReporters=${reporter}`),
  ...IGNORED_PROJECTS.map((project) => `--ignoreProjects=${project}`),
];
const { status } = spawnSync('npm', ['run', '-s', 'jest', '--', ...jestArguments], { cwd: root, stdio: 'inherit' });
process.exitCode = status ?? 1;

if (existsSync(summaryFile)) {
  /** @type {Record<string, { branches: { covered: number, total: number } }>} */
  const summary = JSON.parse(readFileSync(summaryFile, 'utf8'));
  console.log('\nBranches that the tests reach:');
  for (const folder of [...FOLDERS.map((each) => `lib/${each}`), 'lib']) {
    const files = Object.entries(summary).filter(([path]) => path.startsWith(join(root, folder, '/')));
    const covered = files.reduce((sum, [, { branches }]) => sum + branches.covered, 0);
    const total = files.reduce((sum, [, { branches }]) => sum + branches.total, 0);
    const percent = ((100 * covered) / total).toFixed(1);
    console.log(`${folder.padEnd(20)} ${percent.padStart(5)} %  ${covered} of ${total}`);
  }
  console.log('\nOpen coverage/index.html to see the other branches.');
}
