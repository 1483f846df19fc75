/** Finds out which bugs each test reaches, and keeps that until the test file or a chosen source file changes. */
import { execFileSync, spawnSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { CONFIG, NODE_FLAGS } from './jest-command.mjs';

/**
 * @typedef {object} SurveyedTest A test that passes without a bug.
 * @property {string} file
 * @property {number} index its place in the file
 * @property {string} title
 * @property {number} ms
 * @property {Record<string, boolean>} reached as in `Switches`
 */

const FOLDER = 'coverage/mutate';
const JEST = [...NODE_FLAGS, 'node_modules/jest/bin/jest.js', `--config=${CONFIG}`];

/** @param {string} path */
const hashOf = (path) => createHash('sha256').update(readFileSync(path)).digest('base64url').slice(0, 12);
/** @param {string} file */
const recordsOf = (file) => join(FOLDER, `${file}.json`);
/** @param {string} file */
const hashesOf = (file) => join(FOLDER, `${file}.hashes.json`);
/** @param {string} path */
const readJson = (path) => JSON.parse(readFileSync(path, 'utf8'));

/**
 * @param {string} path a file or a folder
 * @returns {string[]}
 */
export function sourcesIn(path) {
  const files = path.endsWith('.ts')
    ? [path]
    : readdirSync(path, { recursive: true, encoding: 'utf8' }).map((name) => join(path, name));
  return files.filter((file) => /^lib\/(?!dashboard\/page).*\.ts$/.test(file)).sort();
}

/**
 * @param {string[]} sources
 * @param {string[]} patterns parts of the paths of test files. None means all of `npm test`.
 * @param {number} workers
 * @returns {SurveyedTest[]}
 */
export function survey(sources, patterns, workers) {
  const listed = execFileSync(process.execPath, [...JEST, '--listTests', '--json', ...patterns], { encoding: 'utf8' });
  /** @type {string[]} */
  const files = JSON.parse(listed).map((path) => relative('.', path));
  if (files.length === 0) throw new Error(`No file of \`npm test\` matches ${patterns.join(' or ')}.`);

  const hashes = Object.fromEntries(sourcesIn('lib').map((source) => [source, hashOf(source)]));
  const outdated = files.filter((file) => {
    if (!existsSync(recordsOf(file))) return true;
    const known = readJson(hashesOf(file));
    return known[file] !== hashOf(file) || sources.some((source) => known[source] !== hashes[source]);
  });
  for (const file of outdated) {
    rmSync(recordsOf(file), { force: true });
    mkdirSync(dirname(hashesOf(file)), { recursive: true });
    writeFileSync(hashesOf(file), JSON.stringify({ ...hashes, [file]: hashOf(file) }));
  }
  if (outdated.length > 0) {
    const { status } = spawnSync(
      process.execPath,
      [...JEST, `--maxWorkers=${workers}`, '--runTestsByPath', ...outdated],
      {
        stdio: 'inherit',
        env: { ...process.env, MUTATE_SURVEY: FOLDER },
      },
    );
    if (status !== 0) console.warn('Tests that fail without a bug are left out.');
  }
  return files
    .filter((file) => existsSync(recordsOf(file)))
    .flatMap((file) => readJson(recordsOf(file)).map((test) => ({ ...test, file })));
}
