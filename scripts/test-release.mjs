/**
 * `npm run test:release -- [part] [options of Jest]`, or `--summary`. Runs the named part, or one after the other those
 * that have not passed on this code. docs/design/release.md has the rules.
 */
import { spawnSync } from 'node:child_process';
import { existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, relative } from 'node:path';
import { RELEASE_PARTS } from './release-parts.mjs';
import { ReleaseRecord, uncommittedChanges } from './release-record.mjs';

/** @typedef {import('./release-record.mjs').Outcome} Outcome */

/** Any other option may leave out tests, or relax them. */
const NEUTRAL_OPTION = /^(--maxWorkers=.+|--runInBand|-i|--verbose)$/;
const PARTS = Object.keys(RELEASE_PARTS);

const options = process.argv.slice(2);
const namedPart = options[0]?.startsWith('-') ? undefined : options.shift();

if (namedPart !== undefined && !PARTS.includes(namedPart)) {
  console.error(`The release run has no part "${namedPart}". Give one of these: ${PARTS.join(', ')}.`);
  process.exitCode = 64;
} else if (options.includes('--summary')) {
  console.log(new ReleaseRecord().summarize());
} else if (runsAllTests()) {
  const record = new ReleaseRecord();
  const hasPassed = namedPart === undefined ? runOpenParts(record) : runPart(namedPart, record).result === 'passed';
  console.log(`\n${record.summarize()}`);
  process.exitCode = hasPassed ? 0 : 1;
} else {
  console.error('This run does not count for the release, because its options or variables may leave out tests.');
  process.exitCode = runJest(namedPart === undefined ? PARTS : [namedPart]) ?? 1;
}

/** @returns {boolean} */
function runsAllTests() {
  const selectsSeeds = 'SEED' in process.env || 'RUNS' in process.env;
  return !selectsSeeds && options.every((option) => NEUTRAL_OPTION.test(option));
}

/**
 * @param {ReleaseRecord} record
 * @returns {boolean} whether all parts have passed on this code now
 */
function runOpenParts(record) {
  for (const part of PARTS) {
    if (!record.hasPassed(part)) runPart(part, record);
  }
  return PARTS.every((part) => record.hasPassed(part));
}

/**
 * @param {string} part
 * @param {ReleaseRecord} record
 * @returns {Outcome}
 */
function runPart(part, record) {
  console.log(`\nRunning the part "${part}"`);
  const changes = uncommittedChanges();
  if (!changes) return record.track(part, () => runTests(part));
  console.error(`This run does not count for the release, because these changes are not committed:\n${changes}`);
  return runTests(part);
}

/**
 * @param {string} part
 * @returns {Outcome}
 */
function runTests(part) {
  const folder = mkdtempSync(join(tmpdir(), 'release-run-'));
  const report = join(folder, 'report.json');
  try {
    const status = runJest([part], ['--json', `--outputFile=${report}`]);
    if (!existsSync(report)) return { result: 'interrupted', failedTests: [] };
    return { result: status === 0 ? 'passed' : 'failed', failedTests: readFailedTests(report) };
  } finally {
    rmSync(folder, { recursive: true });
  }
}

/**
 * @param {string[]} parts
 * @param {string[]} [furtherOptions]
 * @returns {number | null} the exit code
 */
function runJest(parts, furtherOptions = []) {
  const args = ['run', '-s', 'jest', '--', ...parts.map((part) => RELEASE_PARTS[part]), ...options, ...furtherOptions];
  return spawnSync('npm', args, { stdio: 'inherit', env: { ...process.env, THOROUGH: '1' } }).status;
}

/**
 * @param {string} report the file that Jest has written
 * @returns {string[]}
 */
function readFailedTests(report) {
  /** @type {{ name: string, status: string, assertionResults: { fullName: string, status: string }[] }[]} */
  const files = JSON.parse(readFileSync(report, 'utf8')).testResults;
  return files.flatMap(({ name, status, assertionResults }) => {
    if (status !== 'failed') return [];
    const file = relative('.', name);
    const failed = assertionResults.filter((test) => test.status === 'failed');
    // A file can also fail outside its tests, for example in an import.
    return failed.length > 0 ? failed.map(({ fullName }) => `${file}: ${fullName}`) : [file];
  });
}
