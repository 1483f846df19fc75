import { describe, expect, it } from '@jest/globals';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { checkServer } from '../../../lib/stores/postgres/session/session-setup.js';
import { OLDEST_VERSION } from '../../../lib/stores/redis/node/preflight.js';
import { NODE_VERSIONS } from '../packed-package/node-versions.js';
import { root } from './compiler.js';
import { tables } from './markdown.js';

interface Manifest {
  readonly dependencies?: Readonly<Record<string, string>>;
  readonly devDependencies?: Readonly<Record<string, string>>;
  readonly peerDependencies?: Readonly<Record<string, string>>;
  readonly engines?: { readonly node: string };
}

const read = (path: string): string => readFileSync(join(root, path), 'utf8');
const manifest = (folder: string): Manifest => JSON.parse(read(join(folder, 'package.json'))) as Manifest;
const page = read('docs/compatibility.md');
const rowsOf = (head: string): string[][] =>
  tables(page)
    .find(({ head: [first, second] }) => (first || second) === head)!
    .rows.map((row) => row.map((cell) => cell.replace(/`/g, '')));

const packedPackage = 'test/integration/packed-package';
const applications = ['nest12-esm', 'nest11-cjs', 'nest10-cjs', 'oldest-cjs'].map((name) =>
  manifest(`${packedPackage}/applications/${name}`),
);
const ours = manifest('.');

/** Includes aliases such as `ioredis5`, which install another version of the same package. */
function versionsOf(name: string): string[] {
  const versions = [ours, ...applications].flatMap(({ dependencies, devDependencies }) =>
    Object.entries({ ...dependencies, ...devDependencies }).flatMap(([key, version]) => {
      if (key === name) return [version];
      return version.startsWith(`npm:${name}@`) ? [version.slice(`npm:${name}@`.length)] : [];
    }),
  );
  return [...new Set(versions)].sort((a, b) => a.localeCompare(b, 'en', { numeric: true }));
}

/** The server versions of the last recorded fault tests. */
const { run } = JSON.parse(read('test/verification/faults/lab/results.json')) as { run: string };
const workflow = read('.github/workflows/ci.yml');
const inWorkflow = (pattern: RegExp): string[] => [
  ...new Set([...workflow.matchAll(pattern)].map(([, version]) => version!)),
];
const RUNTIMES: Readonly<Record<string, { readonly tested: readonly string[]; readonly ci: readonly string[] }>> = {
  Node: { tested: NODE_VERSIONS, ci: inWorkflow(/node: (\d+),/g) },
  ...Object.fromEntries(
    Object.entries({
      Redis: /'redis:([\d.]+)'/g,
      Valkey: /'valkey\/valkey:([\d.]+)'/g,
      PostgreSQL: /postgres: (\d+)/g,
      etcd: /etcd (\d\.\d)/g,
    }).map(([name, pattern]) => {
      const [, tested = '–'] = new RegExp(`${name} ([\\d.]+)`).exec(run) ?? [];
      return [name, { tested: [tested], ci: inWorkflow(pattern) }];
    }),
  ),
};

describe('The page on compatibility', () => {
  it('lists exactly the versions that are tested, here and in the CI workflow', () => {
    const rows = rowsOf('supported');
    const names = rows.map(([name]) => name);
    expect(names).toEqual(expect.arrayContaining([...Object.keys(RUNTIMES), '@nestjs/core', 'ioredis', 'iovalkey']));
    for (const [name = '', , tested, ci] of rows) {
      const runtime = RUNTIMES[name];
      const expected = runtime
        ? { name, tested: runtime.tested.join(', '), ci: runtime.ci.join(', ') }
        : { name, tested: versionsOf(name).join(', '), ci: 'as tested' };
      expect({ name, tested, ci }).toEqual(expected);
    }
  });

  it('states the oldest server versions that the stores accept', () => {
    const oldest = (server: string): string =>
      rowsOf('supported')
        .find(([name]) => name === server)![1]!
        .split(' ')[0]!;
    expect(oldest('Redis')).toBe(OLDEST_VERSION);
    const version = Number(oldest('PostgreSQL')) * 10_000;
    const check = (number: number) => (): void =>
      checkServer('db', { version: String(number), release: '', standby: 'f' });
    expect(check(version)).not.toThrow();
    expect(check(version - 1)).toThrow('or later');
  });

  it('gives the same version ranges for Node and peer dependencies as package.json', () => {
    const declared: Record<string, string | undefined> = { ...ours.peerDependencies, Node: ours.engines?.node };
    const numbers = (text: string): string[] =>
      (text.match(/\d+(\.\d+)*/g) ?? []).map((number) => number.replace(/(\.0)+$/, ''));
    const rows = rowsOf('supported').filter(([name = '']) => declared[name]);
    expect(rows.length).toBeGreaterThan(3);
    for (const [name = '', supported = ''] of rows) {
      expect({ name, supported: numbers(supported) }).toEqual({ name, supported: numbers(declared[name]!) });
    }
  });

  it('lists the installed versions of other packages, each of which is tested with @WithLock', () => {
    const [nest12, nest11, nest10] = applications as [Manifest, Manifest, Manifest];
    const rows = rowsOf('package');
    expect(rows.length).toBeGreaterThan(8);
    const tests = ['test/integration/nest', 'test/unit/fencing'].flatMap((folder) =>
      readdirSync(join(root, folder)).map((file) => read(join(folder, file))),
    );
    for (const [name = '', with12, with11, with10] of rows) {
      const at = ({ dependencies }: Manifest): string => dependencies?.[name] ?? '–';
      const root12 = ours.devDependencies?.[name];
      expect({ name, with12, with11, with10 }).toEqual({
        name,
        with12: nest12.dependencies?.[name] ?? root12,
        with11: at(nest11),
        with10: at(nest10),
      });
      expect({ name, root: root12 }).toEqual({ name, root: with12 });
      const tested = tests.some((text) => text.includes(`from '${name}'`) && text.includes('@WithLock('));
      expect({ name, tested }).toEqual({ name, tested: true });
    }
  });

  it('describes test applications that each have a spec', () => {
    const templates = readdirSync(join(root, packedPackage, 'applications')).filter((name) => name !== 'shared');
    expect(templates.sort()).toEqual(['bare-esm', 'nest10-cjs', 'nest11-cjs', 'nest12-esm', 'oldest-cjs']);
    for (const template of templates) {
      expect(read(`${packedPackage}/${template}.spec.ts`)).toContain(`installApplication('${template}')`);
    }
  });
});
