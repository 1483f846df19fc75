import { afterEach, beforeEach, describe, expect, it } from '@jest/globals';
import { spawnSync, type SpawnSyncReturns } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

const imitatedSystem = new URL('./imitated-system.mjs', import.meta.url).href;
const scripts = new URL('../../../scripts/', import.meta.url);

const BREW = `echo "brew $*"
case $2 in
  redis) cp "$TMPDIR/server" "$TMPDIR/redis-server" ;;
  postgresql@*) cp "$TMPDIR/server" "$TMPDIR/initdb"; cp "$TMPDIR/server" "$TMPDIR/postgres" ;;
esac`;
const MICROMAMBA = `while [ "$1" != --prefix ]; do shift; done
mkdir -p "$2/bin"
for name in redis-server initdb postgres; do cp "$TMPDIR/server" "$2/bin/$name"; done`;

describe('The setup of the tests', () => {
  let root: string;

  beforeEach(() => {
    root = mkdtempSync(join(tmpdir(), 'setup-'));
    install('server', 'echo 18.0');
  });
  afterEach(() => rmSync(root, { recursive: true }));

  function install(name: string, script: string): string {
    writeFileSync(join(root, name), `#!/bin/sh\n${script}\n`, { mode: 0o755 });
    return join(root, name);
  }

  function runOn(
    platform: NodeJS.Platform,
    args = ['setup.mjs'],
    env: NodeJS.ProcessEnv = {},
  ): SpawnSyncReturns<string> {
    return spawnSync(process.execPath, ['--import', imitatedSystem, ...args], {
      cwd: scripts,
      env: { PLATFORM: platform, TMPDIR: root, PATH: `${root}:${process.env['PATH']}`, ...env },
      encoding: 'utf8',
    });
  }

  it.each([
    ['win32', 'wsl --install', /apt|brew/],
    ['darwin', 'brew install redis', /apt|WSL/],
    ['linux', 'apt-get install -y redis-server', /brew|WSL/],
  ] as const)('on %s without a package manager, advises only %s', (platform, advice, otherAdvice) => {
    const { status, stderr } = runOn(platform);
    expect(stderr).toContain(advice);
    expect(stderr).not.toMatch(otherAdvice);
    expect(status).toBe(1);
  });

  it('installs the servers once with Homebrew on macOS', () => {
    install('brew', BREW);
    const { status, stdout } = runOn('darwin');
    expect(stdout.match(/^brew .*/gm)).toEqual(['brew install redis', 'brew install postgresql@17']);
    expect(status).toBe(0);
    expect(runOn('darwin')).toMatchObject({ status: 0, stdout: '' });
  });

  it('prefers micromamba, also if only MAMBA_EXE names it', () => {
    install('brew', BREW);
    const { status, stdout } = runOn('darwin', ['setup.mjs'], { MAMBA_EXE: install('elsewhere', MICROMAMBA) });
    expect(stdout).not.toContain('brew');
    expect(status).toBe(0);
  });

  it('reports why each package manager has failed', () => {
    install('micromamba', 'echo no network >&2; exit 1');
    install('brew', 'exit 3');
    const { status, stderr } = runOn('darwin');
    expect(stderr).toMatch(/no network.*brew failed: exit code 3.*REDIS_SERVER_BIN/s);
    expect(status).toBe(1);
  });

  it('installs no system packages for the sample', () => {
    install('brew', BREW);
    const program = `import('./install-servers.mjs').then((script) => script.ensureServers(['redis'], { onSystem: false }))`;
    const { stdout, stderr } = runOn('darwin', ['--eval', program]);
    expect(stdout).toBe('');
    expect(stderr).toContain('brew install redis');
  });
});
