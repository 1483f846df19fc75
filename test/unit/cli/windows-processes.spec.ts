import { afterEach, beforeEach, describe, expect, it } from '@jest/globals';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, dirname, join } from 'node:path';
import { withoutBatchFile } from '../../../lib/cli/windows-processes.js';

// Each test file has its own copy of `process`, and the module reads the platform when it loads.
Object.defineProperty(process, 'platform', { value: 'win32' });
const { ProcessGroup } = await import('../../../lib/cli/process-group.js');

const ENDLESS = [process.execPath, '--eval', 'setInterval(() => {}, 1000)'];
const GRACE_MS = 60_000;

describe('A command on an imitated Windows', () => {
  let root: string;

  beforeEach(() => {
    root = mkdtempSync(join(tmpdir(), 'windows-'));
    process.env['PATH'] = [`"${join(root, 'Program Files')}"`, join(root, 'tools')].join(delimiter);
    process.env['SystemRoot'] = root;
  });
  afterEach(() => rmSync(root, { recursive: true }));

  function install(path: string, text = ''): string {
    const file = join(root, path);
    mkdirSync(dirname(file), { recursive: true });
    writeFileSync(file, text, { mode: 0o755 });
    return file;
  }

  it.each([
    ['npm', 'npm'],
    ['npm.cmd', 'npm'],
    ['npx', 'npx'],
  ])('starts %s with unchanged arguments', async (program, name) => {
    install(`Program Files/${name}.cmd`);
    install(
      `Program Files/node_modules/npm/bin/${name}-cli.js`,
      `require('node:fs').writeFileSync(process.env.OUTPUT, JSON.stringify(process.argv.slice(2)));`,
    );
    const args = ['run', 'a & b', '%PATH%', '"quoted"', ''];
    const OUTPUT = join(root, 'output');
    expect(await new ProcessGroup([program, ...args], { OUTPUT }, GRACE_MS).exited).toBe(0);
    expect(JSON.parse(readFileSync(OUTPUT, 'utf8'))).toEqual(args);
  });

  it('runs the npm of another installation with the Node beside it', () => {
    const npm = install('other/npm.cmd');
    const node = install('other/node.exe');
    const script = install('other/node_modules/npm/bin/npm-cli.js');
    expect(withoutBatchFile([npm, 'test'])).toEqual([node, script, 'test']);
  });

  it('prefers a program to a batch file of the same name', () => {
    install('Program Files/npm.cmd');
    install('tools/npm.exe');
    expect(withoutBatchFile(['npm', 'test'])).toEqual(['npm', 'test']);
  });

  it.each([
    ['pnpm', 'pnpm.cmd'],
    ['BACKUP.BAT', 'BACKUP.BAT'],
  ])('says how to start the batch file %s', async (program, name) => {
    const file = install(`tools/${name}`);
    const group = new ProcessGroup([program], process.env, GRACE_MS);
    expect(await group.exited).toBe(126);
    expect(group.startError).toContain(`${file} is a batch file, which only cmd.exe can run. Put "cmd /c call" before`);
  });

  it('reports a missing program as not found', async () => {
    expect(await new ProcessGroup(['missing'], process.env, GRACE_MS).exited).toBe(127);
  });

  it('is stopped by taskkill, with the option for child processes', async () => {
    const taskkill = install('System32/taskkill.exe', '#!/bin/sh\necho "$*" >> "$0.log"\nkill -KILL "$2"\n');
    const group = new ProcessGroup(ENDLESS, {}, GRACE_MS);
    group.terminate();
    expect(await group.exited).toBe(137);
    expect(readFileSync(`${taskkill}.log`, 'utf8')).toMatch(/^\/pid \d+ \/t \/f\n$/);
  });

  it('is also stopped if taskkill is missing', async () => {
    const group = new ProcessGroup(ENDLESS, {}, GRACE_MS);
    group.terminate();
    expect(await group.exited).toBe(143);
  });
});
