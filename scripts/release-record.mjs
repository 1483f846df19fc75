import { execFileSync } from 'node:child_process';
import { hash } from 'node:crypto';
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { canAffect, RELEASE_PARTS } from './release-parts.mjs';

/**
 * @typedef {object} Outcome
 * @property {'passed' | 'failed' | 'interrupted' | 'passed while files changed'} result
 * @property {string[]} failedTests
 */

/** @typedef {Outcome & { part: string, commit: string, fingerprint: string }} Run */

/** The runs of whole parts that this clone has had for the version in package.json. */
export class ReleaseRecord {
  /** @type {string} */
  #file;
  /** @type {Run[]} */
  #runs;

  constructor() {
    const { version } = JSON.parse(readFileSync('package.json', 'utf8'));
    // In git's own folder, the record is no change of the tree, and outlasts `npm ci`.
    this.#file = git('rev-parse', '--git-path', `release-run-${version}.json`);
    this.#runs = existsSync(this.#file) ? JSON.parse(readFileSync(this.#file, 'utf8')) : [];
  }

  /**
   * Whether the last run of the part on this code has passed.
   * @param {string} part
   * @returns {boolean}
   */
  hasPassed(part) {
    const runs = this.#runsOf(part);
    if (runs.length === 0 || uncommittedChanges()) return false;
    const fingerprint = fingerprintOf(part);
    return runs.filter((run) => run.fingerprint === fingerprint).at(-1)?.result === 'passed';
  }

  /**
   * Runs a part, and records its outcome. The run is saved first, so that it also counts if the process is ended.
   * @param {string} part
   * @param {() => Outcome} runTests
   * @returns {Outcome}
   */
  track(part, runTests) {
    const commit = git('rev-parse', '--short', 'HEAD');
    /** @type {Run} */
    const run = { part, commit, fingerprint: fingerprintOf(part), result: 'interrupted', failedTests: [] };
    this.#runs.push(run);
    this.#save();
    const outcome = runTests();
    const hasChanged = uncommittedChanges() !== '' || fingerprintOf(part) !== run.fingerprint;
    run.result = outcome.result === 'passed' && hasChanged ? 'passed while files changed' : outcome.result;
    run.failedTests = outcome.failedTests;
    this.#save();
    return outcome;
  }

  /** @returns {string} the state of each part, with all its runs and their failed tests */
  summarize() {
    const parts = Object.keys(RELEASE_PARTS);
    const passed = parts.filter((part) => this.hasPassed(part));
    const lines = parts.flatMap((part) => [
      `${part}: ${passed.includes(part) ? 'passed' : 'not passed on this code'}`,
      ...this.#runsOf(part).flatMap(describeRun),
    ]);
    const repeats = this.#runs.length - new Set(this.#runs.map(({ part }) => part)).size;
    return [...lines, `Passed parts: ${passed.length} of ${parts.length}. Repeats: ${repeats}.`].join('\n');
  }

  /** @param {string} part */
  #runsOf(part) {
    return this.#runs.filter((run) => run.part === part);
  }

  #save() {
    writeFileSync(this.#file, JSON.stringify(this.#runs, undefined, 2));
  }
}

/** @returns {string} a line for each changed or new file, or nothing if the tree is clean */
export function uncommittedChanges() {
  return git('status', '--porcelain', '--untracked-files=normal');
}

/**
 * @param {Run} run
 * @param {number} index
 * @param {Run[]} runs all runs of its part
 * @returns {string[]}
 */
function describeRun({ commit, fingerprint, result, failedTests }, index, runs) {
  const code = runs[index - 1]?.fingerprint === fingerprint ? 'on the same code' : 'after a change';
  const name = index === 0 ? 'first run' : `repeat ${index}, ${code}`;
  return [`  ${name}: ${result} (${commit})`, ...failedTests.map((test) => `    ${test}`)];
}

/**
 * Identifies the version of Node and the committed files that can affect a part.
 * @param {string} part
 * @returns {string}
 */
function fingerprintOf(part) {
  const entries = git('ls-tree', '-r', '-z', 'HEAD').split('\0');
  const inputs = entries.flatMap((entry) => {
    const file = entry.slice(entry.indexOf('\t') + 1);
    if (canAffect(file, part)) return [entry];
    // This part checks that each linked file exists, and that each test file has a part.
    return part === 'integration' ? [file] : [];
  });
  return hash('sha256', [process.version, ...inputs].join('\0'));
}

/** @param {string[]} args */
function git(...args) {
  return execFileSync('git', args, { encoding: 'utf8' }).trimEnd();
}
