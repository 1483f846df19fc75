import { describe, expect, it } from '@jest/globals';
import { join, posix } from 'node:path';
import { packedTarball } from './application.js';
import { root, runCommand } from './run-command.js';

const ALLOWED_FILES =
  /^package\/(dist\/(esm|cjs)\/.+\.(js|d\.ts)|dist\/cjs\/package\.json|package\.json|README\.md|LICENSE|CHANGELOG\.md|docs\/(reports\/)?[\w-]+\.md|docs\/monitoring\/\w+\.(yml|json)|docs\/dashboard\/failed-job\.png)$/;
const REQUIRED_FILES = [
  'README.md',
  'LICENSE',
  'CHANGELOG.md',
  'docs/safety.md',
  'docs/monitoring/alerts.yml',
  'dist/esm/index.js',
  'dist/cjs/index.d.ts',
  'dist/esm/testing/index.d.ts',
  'dist/esm/cli/main.js',
];

/** Returns an ES module of the tarball with all that it imports statically from there. */
async function findLoadedFiles(entryPoint: string): Promise<string[]> {
  const files = new Set([`package/dist/esm/${entryPoint}`]);
  for (const file of files) {
    const code = await runCommand('tar', ['-xzOf', packedTarball(), file], root);
    for (const [, path] of code.matchAll(/^(?:import|export) (?:.* from )?'(\..+)';$/gm)) {
      files.add(posix.join(posix.dirname(file), path!));
    }
  }
  return [...files];
}

describe('the tarball', () => {
  const runTool = (path: string, ...args: string[]): Promise<string> =>
    runCommand(process.execPath, [join(root, 'node_modules', path), ...args], root);

  it('contains the compiled package and its documentation, and nothing else', async () => {
    const files = (await runCommand('tar', ['-tzf', packedTarball()], root)).trim().split('\n');
    expect(files.filter((file) => !ALLOWED_FILES.test(file))).toEqual([]);
    expect(files).toEqual(expect.arrayContaining(REQUIRED_FILES.map((file) => `package/${file}`)));
  });

  it('contains the pictures of its README', async () => {
    const files = (await runCommand('tar', ['-tzf', packedTarball()], root)).trim().split('\n');
    const readme = await runCommand('tar', ['-xzOf', packedTarball(), 'package/README.md'], root);
    const pictures = [...readme.matchAll(/!\[.*?\]\((.+?)\)/g)].map(([, path]) => `package/${path}`);
    expect(pictures).not.toEqual([]);
    expect(files).toEqual(expect.arrayContaining(pictures));
  });

  it('has no script of which npm warns when it installs the tarball', async () => {
    const { scripts } = JSON.parse(await runCommand('tar', ['-xzOf', packedTarball(), 'package/package.json'], root));
    expect(['preinstall', 'install', 'postinstall', 'prepare'].filter((name) => name in scripts)).toEqual([]);
  });

  it('has only ASCII in its code, which takes half the memory of other text', async () => {
    const files = (await runCommand('tar', ['-tzf', packedTarball()], root)).trim().split('\n');
    const modules = files.filter((file) => /^package\/dist\/esm\/.+\.js$/.test(file));
    const code = await runCommand('tar', ['-xzOf', packedTarball(), ...modules], root);
    expect(code).toContain('class LockManager');
    expect(code.match(/\P{ASCII}/gu)).toBeNull();
  });

  it('loads few files with its main entry point, because each one delays the start', async () => {
    const names = (await findLoadedFiles('index.js')).map((file) => posix.basename(file));
    expect(names.sort()).toEqual(['common-runtime-check.js', 'core.js', 'index.js', 'nest.js']);
  });

  it('loads no part of Nest for the command line', async () => {
    const code = await runCommand('tar', ['-xzOf', packedTarball(), ...(await findLoadedFiles('cli/main.js'))], root);
    expect(code).toContain('class LockManager');
    expect(code.match(/^import .*'(@nestjs\/.+|rxjs)';$/gm)).toBeNull();
  });

  it('has no problem that publint finds', () => runTool('publint/src/cli.js', 'run', packedTarball(), '--strict'));

  it('has types that match its code under every module resolution', () =>
    runTool('@arethetypeswrong/cli/dist/index.js', packedTarball(), '--no-emoji'));
});
