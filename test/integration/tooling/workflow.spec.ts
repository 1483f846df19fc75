import { describe, expect, it } from '@jest/globals';
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { NODE_VERSIONS } from '../packed-package/node-versions.js';

const github = resolve('.github');
const workflow = readFileSync(join(github, 'workflows/ci.yml'), 'utf8');
const all = (pattern: RegExp): string[] => [...workflow.matchAll(pattern)].map(([, found]) => found!);

describe('The CI workflow', () => {
  it('runs all tests on every supported major version of Node', () => {
    const lines = NODE_VERSIONS.map((version) => version.split('.')[0]);
    expect([...new Set(all(/\{ node: (\d+)/g))]).toEqual(lines);
    expect(workflow).toMatch(/node-version: '\$\{\{ matrix\.node \}\}'[^]*?- run: npm run test:all\n/);
  });

  it('runs the tests on all supported kinds of servers', () => {
    expect(all(/redis: '([^']+)'/g)).toEqual(['redis:6.2', 'redis:7', 'redis:8', 'valkey/valkey:8']);
    expect(all(/postgres: (\d+)/g)).toEqual(['14', '15', '16', '17']);
  });

  it('passes servers in the environment variables that the tests read', () => {
    const finder = readFileSync(resolve('scripts/find-servers.mjs'), 'utf8');
    const names = all(/^ {6}([A-Z_]+): /gm);
    expect(names).toEqual(['REDIS_SERVER_BIN', 'POSTGRES_BIN']);
    for (const name of names) expect(finder).toContain(`process.env.${name}`);
  });

  it('runs the same steps as .ci/run, with existing scripts', () => {
    const { scripts } = JSON.parse(readFileSync(resolve('package.json'), 'utf8')) as { scripts: object };
    const commands = (text: string): string[] =>
      [...text.matchAll(/\bnpm (?:run (\S+)|(test|start)\b)/g)].map(([, run, short]) => run ?? short!);
    const here = new Set(commands(workflow));
    expect([...here].filter((name) => !(name in scripts))).toEqual([]);
    const there = commands(readFileSync(resolve('.ci/run'), 'utf8')).filter((name) => name !== 'bench');
    expect(there.filter((name) => !here.has(name))).toEqual([]);
  });
});

describe('The workflows', () => {
  const texts = readdirSync(join(github, 'workflows')).map((file) =>
    readFileSync(join(github, 'workflows', file), 'utf8'),
  );

  it('pin every action by its full commit hash, because a tag can be moved', () => {
    const used = texts.flatMap((text) => [...text.matchAll(/\buses: *(.*)/g)].map(([, action]) => action!));
    expect(used.length).toBeGreaterThan(5);
    const pinned = /^(?:[\w.-]+\/)+[\w.-]+@[0-9a-f]{40} # v\d+\.\d+\.\d+$/;
    expect(used.filter((action) => !action.startsWith('./') && !pinned.test(action))).toEqual([]);
  });

  it('publish in a job that runs no code of the repository or its dependencies', () => {
    const jobs = texts.flatMap((text) => text.split(/^jobs:$|^(?= {2}[\w-]+:$)/m));
    const publishing = jobs.filter((job) => /id-token: *write|write-all/.test(job));
    expect(publishing).toEqual([expect.stringMatching(/^ {2}publish:/)]);
    expect([...publishing[0]!.matchAll(/run: *(.*)/g)].map(([, command]) => command)).toEqual([
      'npm publish ./*.tgz --provenance --access public',
    ]);
  });
});

describe('The files in .github', () => {
  it('mention only existing files, scripts and pages', () => {
    const files = (readdirSync(github, { recursive: true }) as string[]).filter((file) => /\.(yml|md)$/.test(file));
    expect(files.length).toBeGreaterThan(4);
    for (const file of files) {
      const text = readFileSync(join(github, file), 'utf8');
      const named = text.match(/\b(docs\/[\w-]+\.md|[A-Z]{6,}\.md)\b/g) ?? [];
      expect({ file, missing: named.filter((name) => !existsSync(resolve(name))) }).toEqual({ file, missing: [] });
    }
  });
});
