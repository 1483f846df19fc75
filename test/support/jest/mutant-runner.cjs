const { default: TestRunner } = require('jest-runner');
const { appendFileSync, readFileSync, writeFileSync } = require('node:fs');

/** Stryker's first run writes this file into its copy of the project. The processes that try mutants read it. */
const RECORD = 'recorded-tests.json';
/** Has a line for each killed mutant. It is a file, because Stryker often replaces its processes. */
const KILLERS = 'killers.txt';

/** A survivor loads all its files, which takes most of the time of a run. */
const MOST_FILES = Number(process.env.MOST_FILES ?? Infinity);

/**
 * For each mutant, Stryker names the tests that reach it, but Jest would still load all files, and go on after a
 * failure. This runner loads only the files of those tests, and stops after a failed one.
 */
module.exports = class MutantRunner extends TestRunner {
  /** @override */
  async runTests(tests, watcher, options) {
    const results = [];
    this.on('test-file-success', ([, result]) => void results.push(result));
    const { testNamePattern } = this._globalConfig;
    if (!testNamePattern) {
      await super.runTests(tests, watcher, options);
      if (!process.env.__STRYKER_ACTIVE_MUTANT__) record(results);
      return;
    }
    for (const path of filesWith(new RegExp(testNamePattern, 'i')).slice(0, MOST_FILES)) {
      await super.runTests([tests.find((test) => test.path === path)], watcher, options);
      if (results.some(({ numFailingTests }) => numFailingTests > 0)) {
        appendFileSync(KILLERS, `${path}\n`);
        return;
      }
    }
  }
};

function record(results) {
  const files = results.map(({ testFilePath, testResults }) => ({
    path: testFilePath,
    tests: testResults.map(({ fullName, duration }) => ({ fullName, duration })),
  }));
  writeFileSync(RECORD, JSON.stringify(files));
  writeFileSync(KILLERS, '');
}

/** Neighboring mutants are mostly killed by the same files, so the latest killers come first, and then the quickest. */
function filesWith(pattern) {
  const killers = readFileSync(KILLERS, 'utf8');
  return JSON.parse(readFileSync(RECORD, 'utf8'))
    .map(({ path, tests }) => ({ path, tests: tests.filter(({ fullName }) => pattern.test(fullName)) }))
    .filter(({ tests }) => tests.length > 0)
    .map(({ path, tests }) => ({ path, ms: tests.reduce((sum, { duration }) => sum + duration, 0) }))
    .sort((a, b) => killers.lastIndexOf(b.path) - killers.lastIndexOf(a.path) || a.ms - b.ms)
    .map(({ path }) => path);
}
