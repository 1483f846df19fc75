import { build, type BuildOptions, type Plugin } from 'esbuild';
import { symlink, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { root, runCommand } from '../../packed-package/run-command.js';

/** For each range of Nest, a range of `@nestjs/schedule` that accepts it. */
export const OTHER_VERSIONS: Readonly<Record<string, string>> = {
  // `@Interval` of version 3 calls a function that Node 23 has removed.
  '10.0.0': '4',
  '10.4': '4',
  '11.0': '5',
  '11.1': '6',
  '11': '6',
  '12.0': '12',
  '12': '12',
};

/** The paths of `scenarios.ts`, built with this package. */
export interface Programs {
  /** Loads Nest and this package from their own files. */
  readonly modules: string;
  readonly bundle: string;
}

const COMMON: BuildOptions = { bundle: true, platform: 'node', keepNames: true, logLevel: 'error' };
const SCENARIOS = join(root, 'test/integration/process/life-cycle/scenarios.ts');

/**
 * @param version a key of `OTHER_VERSIONS`. Any other text stands for the Nest of this repository.
 * @param folder is empty, and outside of the repository, where an old Nest would find the packages of the new one
 */
export async function buildPrograms(version: string, folder: string): Promise<Programs> {
  await installNest(folder, version);
  return buildWith(join(root, 'lib/index.ts'), folder);
}

async function installNest(folder: string, version: string): Promise<unknown> {
  const schedule = OTHER_VERSIONS[version];
  if (!schedule) return symlink(join(root, 'node_modules'), join(folder, 'node_modules'));
  const nest = ['common', 'core', 'microservices', 'platform-express', 'testing'].map(
    (name) => `@nestjs/${name}@${version}`,
  );
  const others = [`@nestjs/schedule@${schedule}`, 'reflect-metadata', 'rxjs', 'ms'];
  const flags = ['--no-audit', '--no-fund', '--ignore-scripts', '--legacy-peer-deps'];
  await writeFile(join(folder, 'package.json'), '{}');
  return runCommand('npm', ['install', ...flags, ...nest, ...others], folder);
}

async function buildWith(entry: string, folder: string): Promise<Programs> {
  const [modules, bundle] = [join(folder, 'main.mjs'), join(folder, 'bundle.cjs')];
  const own: BuildOptions = {
    ...COMMON,
    packages: 'external',
    tsconfigRaw: { compilerOptions: { experimentalDecorators: true } },
  };
  await build({ ...own, entryPoints: [entry], format: 'esm', outfile: join(folder, 'locks.mjs') });
  await build({ ...own, entryPoints: [entry], format: 'cjs', outfile: join(folder, 'locks.cjs') });
  await build({ ...own, entryPoints: [SCENARIOS], format: 'esm', outfile: modules, plugins: [USE_BUILT_LOCKS] });
  await build({
    ...COMMON,
    ...IMPORT_META,
    entryPoints: [modules],
    minify: true,
    outfile: bundle,
    plugins: [SKIP_OPTIONAL],
  });
  return { modules, bundle };
}

const IMPORT_META: BuildOptions = { define: { 'import.meta.url': '__filename' } };

const USE_BUILT_LOCKS: Plugin = {
  name: 'use the built package',
  setup: (bundler) =>
    bundler.onResolve({ filter: /^nestjs-fenced-lock$/ }, () => ({ path: './locks.mjs', external: true })),
};

/** Nest imports its optional packages, whether or not they are installed. */
const SKIP_OPTIONAL: Plugin = {
  name: 'skip optional packages',
  setup(bundler) {
    bundler.onResolve({ filter: /^[^./]/ }, async ({ path, kind, resolveDir, pluginData }) => {
      if (pluginData === 'asked') return undefined;
      const { errors } = await bundler.resolve(path, { kind, resolveDir, pluginData: 'asked' });
      return errors.length > 0 ? { path, external: true } : undefined;
    });
  },
};
