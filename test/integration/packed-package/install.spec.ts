import { describe, expect, it } from '@jest/globals';
import { readFile, writeFile } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import { pathToFileURL } from 'node:url';
import { codeBlocks } from '../docs/markdown.js';
import { Application, packedTarball } from './application.js';
import { root, runCommand } from './run-command.js';
import { onTestFinished } from '../../support/on-test-finished.js';

const PNPM = 'pnpm@10.34.10';
const COMMANDS: Readonly<Record<string, () => [string, ...string[]]>> = {
  // This installs the last commit, without the changes of the working tree. npm builds it, which takes minutes.
  'npm from a git URL': () => ['npm', 'install', `git+${pathToFileURL(resolve(root)).href}`],
  'pnpm from a tarball': () => ['npx', '--yes', PNPM, 'add', '--strict-peer-dependencies', packedTarball()],
};

describe('The cron job of the README', () => {
  it.each(Object.keys(COMMANDS))('runs after an install with %s', async (name) => {
    const app = new Application('oldest-cjs');
    onTestFinished(() => app.remove());
    const [command, ...args] = COMMANDS[name]!();
    const env = { npm_config_prefer_offline: 'true', npm_config_audit: 'false' };
    await app.install(async (folder) => {
      // pnpm takes the fixed versions from the lock file of npm.
      if (args.includes(PNPM)) await runCommand('npx', ['--yes', PNPM, 'import'], folder, env);
      await runCommand(command, args, folder, env);
    });
    const [example] = codeBlocks(await readFile(join(root, 'README.md'), 'utf8'), 'ts');
    await writeFile(join(app.folder, 'readme/billing.service.ts'), example!.code);
    await app.tsc('-p', 'readme');
    expect(await app.node('dist/main.js')).toMatch(/Sending invoices .*\d{16}/);
    expect(await app.cli('ls', '--node', app.redisUrl)).toContain('No locks.');
  });
});
