import { afterEach, beforeEach, describe, expect, it } from '@jest/globals';
import { execFileSync, spawnSync } from 'node:child_process';
import { appendFileSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join, resolve } from 'node:path';
import { RELEASE_PARTS } from '../../../scripts/release-parts.mjs';

const ALL = Object.keys(RELEASE_PARTS);
const SPEC = 'test/stores/a.spec.ts';
/** Imitates `npm run jest`. In the part `stores`, it also runs the shell code in IN_STORES. */
const NPM = `#!/bin/sh
echo "paths $5"
report=/dev/null
for word; do case $word in --outputFile=*) report=\${word#*=};; esac; done
echo '{ "testResults": [] }' > "$report"
if [ "$5" = /test/stores/ ]; then eval "$IN_STORES"; fi
`;
const assertionResults = [
  { fullName: 'grants a key', status: 'passed' },
  { fullName: 'renews a lock', status: 'failed' },
];
const testResults = [
  { name: SPEC, status: 'failed', assertionResults },
  { name: 'test/stores/broken.spec.ts', status: 'failed', assertionResults: [] },
  { name: 'test/stores/correct.spec.ts', status: 'passed', assertionResults: [] },
];
const FAIL = `echo '${JSON.stringify({ testResults })}' > "$report"; exit 1`;

let folder: string;

const environment = () => ({ PATH: `${folder}:${process.env['PATH']}`, TMPDIR: join(folder, '.git') });
const git = (...args: string[]) => execFileSync('git', args, { cwd: folder, env: environment(), stdio: 'pipe' });

function change(file: string): void {
  mkdirSync(dirname(join(folder, file)), { recursive: true });
  appendFileSync(join(folder, file), 'changed\n');
}

function commit(file: string): string {
  change(file);
  git('add', '.');
  git('commit', '-m', 'Change a file');
  return String(git('rev-parse', '--short', 'HEAD')).trim();
}

function run(args: string[] = [], inStores = '') {
  const { status, stdout } = spawnSync(process.execPath, [resolve('scripts/test-release.mjs'), ...args], {
    cwd: folder,
    env: { ...environment(), IN_STORES: inStores },
    encoding: 'utf8',
  });
  const started = Object.entries(RELEASE_PARTS).filter(([, paths]) => stdout.includes(`paths ${paths}\n`));
  return { status, stdout, parts: started.map(([part]) => part) };
}

beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), 'release-clone-'));
  writeFileSync(join(folder, 'npm'), NPM, { mode: 0o755 });
  writeFileSync(join(folder, 'package.json'), '{ "version": "1.0.0" }');
  git('init');
  git('config', 'user.name', 'Test');
  git('config', 'user.email', 'test@example.com');
  commit(SPEC);
});
afterEach(() => rmSync(folder, { recursive: true }));

describe('The release run', () => {
  it('continues with the failed part, and names each repeat with its failed tests', () => {
    const first = commit(SPEC);
    expect(run([], FAIL)).toMatchObject({ status: 1, parts: ALL });
    expect(run([], FAIL)).toMatchObject({ status: 1, parts: ['stores'] });
    const second = commit(SPEC);
    const last = run();
    expect(last).toMatchObject({ status: 0, parts: ['stores'] });
    const failures = [`    ${SPEC}: renews a lock`, '    test/stores/broken.spec.ts'];
    const lines = [
      'stores: passed',
      `  first run: failed (${first})`,
      ...failures,
      `  repeat 1, on the same code: failed (${first})`,
      ...failures,
      `  repeat 2, after a change: passed (${second})`,
    ];
    expect(last.stdout).toContain(lines.join('\n'));
    expect(last.stdout).toContain('Passed parts: 8 of 8. Repeats: 2.');
  });

  it('repeats the parts that a change can affect', () => {
    run(['--maxWorkers=2']);
    commit('test/unit/new.spec.ts');
    expect(run()).toMatchObject({ status: 0, parts: ['unit', 'integration'] });
    change('lib/index.ts');
    expect(run()).toMatchObject({ status: 1, parts: ALL });
    commit('lib/index.ts');
    expect(run()).toMatchObject({ status: 0, parts: ALL });
  });

  it('does not count a run with a filter', () => {
    expect(run(['stores', '-t', 'renews'])).toMatchObject({ status: 0, parts: ['stores'] });
    expect(run(['--summary']).stdout).toContain('stores: not passed');
  });

  it('does not count a run that began with uncommitted changes', () => {
    change(SPEC);
    const result = run(['stores'], 'git checkout .');
    expect(result).toMatchObject({ status: 0, stdout: expect.stringContaining('stores: not passed') });
  });

  it.each([
    ['fails', FAIL],
    ['ends without a report', 'rm "$report"'],
    ['is killed', 'kill $PPID'],
    ['sees a file change', `echo >> ${SPEC}`],
    ['sees a new commit', `echo >> ${SPEC}; git commit -am Change`],
  ])('takes back a pass if a later run %s', (_, inStores) => {
    const tested = commit(SPEC);
    expect(run(['stores']).stdout).toContain('stores: passed');
    run(['stores'], inStores);
    git('reset', '--hard', tested);
    expect(run(['--summary']).stdout).toContain('stores: not passed');
  });
});
