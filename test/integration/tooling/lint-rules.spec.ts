import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { execFile } from 'node:child_process';
import { copyFile, mkdir, mkdtemp, rm, symlink, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join, resolve } from 'node:path';

const OXLINT = resolve('node_modules/oxlint/bin/oxlint');
const FOLDERS = ['lib', 'test', 'sample', 'bench'];

/** These rules need types. If the linter got none, it would report nothing, and pass. */
const VIOLATIONS: Record<string, string> = {
  'no-floating-promises': `export function run(release: () => Promise<void>) { release(); }`,
  'no-misused-promises': `export function run(isHeld: () => Promise<boolean>) { return isHeld() ? 1 : 0; }`,
  'await-thenable': `export async function run(release: () => void) { await release(); }`,
  'prefer-promise-reject-errors': `export function run() { return Promise.reject('lost'); }`,
  'only-throw-error': `export function run() { throw 'lost'; }`,
  'switch-exhaustiveness-check': `export function run(state: 'held' | 'lost') { switch (state) { case 'held': return; } }`,
};

interface Diagnostic {
  readonly filename: string;
  readonly code: string;
  readonly severity: string;
}

describe('The lint rules', () => {
  let project: string;
  let found: Diagnostic[];

  beforeAll(async () => {
    project = await mkdtemp(join(tmpdir(), 'lint-rules-'));
    await symlink(resolve('node_modules'), join(project, 'node_modules'));
    for (const file of ['.oxlintrc.json', 'tsconfig.json']) await copyFile(file, join(project, file));
    for (const folder of FOLDERS) {
      for (const [rule, text] of Object.entries(VIOLATIONS)) {
        const file = join(project, folder, 'feature', `${rule}.ts`);
        await mkdir(dirname(file), { recursive: true });
        await writeFile(file, text);
      }
    }
    const output = await new Promise<string>((done) => {
      const args = [OXLINT, '--format', 'json', ...FOLDERS];
      execFile(process.execPath, args, { cwd: project }, (_error, stdout) => done(stdout));
    });
    found = (JSON.parse(output) as { diagnostics: Diagnostic[] }).diagnostics;
  });

  afterAll(() => rm(project, { recursive: true, force: true }));

  it.each(Object.keys(VIOLATIONS))('report a violation of %s as an error in each folder', (rule) => {
    const errors = found.filter(({ code, severity }) => code === `typescript(${rule})` && severity === 'error');
    expect(errors.map(({ filename }) => filename).sort()).toEqual(
      FOLDERS.map((folder) => `${folder}/feature/${rule}.ts`).sort(),
    );
  });
});
