/** Lists the one-line bugs that the tests of `npm test` don't notice. test/README.md explains it. */
import { createHash } from 'node:crypto';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, relative } from 'node:path';
import { parseArgs } from 'node:util';
import createTemplate from '../../test/support/jest/postgres-template.mjs';
import createRunFolder from '../../test/support/jest/run-folder.mjs';
import { plantBugs } from './bugs.mjs';
import { Search } from './search.mjs';
import { sourcesIn, survey } from './survey.mjs';

const USAGE = `Usage: npm run mutate -- <folder, file or file:line in lib>... [options]
  --sample <count>    tries only so many of the bugs
  --seed <text>       chooses another sample
  --survivors <file>  tries only the bugs that have survived in this result
  --tests <path>      runs only the test files with this in their path; can be repeated
  --title <text>      runs only the tests with this in their title
  --quick             tries each bug only with its most promising tests
  --workers <count>   how many test files run at once (default: 2)
  --out <file>        where the result goes (default: coverage/mutate/result.json)`;

const { values: options, positionals: targets } = parseArgs({
  allowPositionals: true,
  options: {
    sample: { type: 'string' },
    seed: { type: 'string', default: '1' },
    survivors: { type: 'string' },
    tests: { type: 'string', multiple: true, default: [] },
    title: { type: 'string', default: '' },
    quick: { type: 'boolean' },
    workers: { type: 'string', default: '2' },
    out: { type: 'string', default: 'coverage/mutate/result.json' },
  },
});

/** @param {{ status: string }} result */
const isSurvivor = ({ status }) => status === 'survived' || status === 'not reached';
/** @param {string} code */
const oneLine = (code) => code.replace(/\s+/g, ' ').slice(0, 100);

/** @param {import('./bugs.mjs').Bug} bug */
const lotOf = ({ id }) => createHash('sha256').update(`${options.seed} ${id}`).digest('hex');

/** @param {string} target */
function bugsIn(target) {
  const [path = '', line] = target.split(':');
  return sourcesIn(relative('.', path))
    .flatMap((file) => plantBugs(file, readFileSync(file, 'utf8')).bugs)
    .filter((bug) => line === undefined || bug.line === Number(line));
}

function chooseBugs() {
  let bugs = [...new Map(targets.flatMap(bugsIn).map((bug) => [bug.id, bug])).values()];
  if (options.survivors) {
    const survivors = JSON.parse(readFileSync(options.survivors, 'utf8')).filter(isSurvivor);
    // Lines move, so the text identifies a bug.
    bugs = bugs.filter((bug) =>
      survivors.some((each) => ['file', 'from', 'to'].every((key) => each[key] === bug[key])),
    );
  }
  if (!options.sample) return bugs;
  const drawn = new Set(bugs.map(lotOf).sort().slice(0, Number(options.sample)));
  return bugs.filter((bug) => drawn.has(lotOf(bug)));
}

const bugs = chooseBugs();
const workers = Number(options.workers);
if (bugs.length === 0 || !Number.isInteger(workers) || workers < 1) {
  console.error(targets.length > 0 && bugs.length === 0 ? `This selects no bug.\n${USAGE}` : USAGE);
  process.exit(1);
}

createRunFolder({ rootDir: process.cwd() });
const sources = [...new Set(bugs.map(({ file }) => file))];
await createTemplate();
const tests = survey(sources, options.tests, workers).filter(({ title }) => title.includes(options.title));
if (tests.length === 0) throw new Error('None of the chosen tests exists and passes.');

const search = new Search(bugs, tests, workers, (message) => {
  console.log(message);
  save();
});
function save() {
  mkdirSync(dirname(options.out), { recursive: true });
  writeFileSync(options.out, `${JSON.stringify(search.results(), undefined, 2)}\n`);
}

console.log(`Trying each of ${bugs.length} bugs alone.`);
await search.tryAlone();
if (!options.quick) {
  console.log('Trying the survivors together.');
  await search.tryTogether();
}
save();

const survivors = search.results().filter(isSurvivor);
for (const { file, line, status, from, to } of survivors) {
  console.log(`${file}:${line} ${status}: ${oneLine(from)}  =>  ${oneLine(to)}`);
}
console.log(`${survivors.length} of ${bugs.length} bugs survive. ${options.out} has the details.`);
