import { transformFile } from '@swc/core';
import { cp, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { swcOptions } from '../../support/processes/swc-options.mjs';
import { packedTarball } from './application.js';
import { root, runCommand } from './run-command.js';

export const TEMPLATE = join(root, 'test/integration/packed-package/applications/runtimes');

/** No program looks for updates, sends reports, or writes outside of the folder of the test. */
export function quietEnvironment(folder: string): Record<string, string> {
  return {
    NO_COLOR: '1',
    DO_NOT_TRACK: '1',
    BUN_RUNTIME_TRANSPILER_CACHE_PATH: '0',
    DENO_NO_UPDATE_CHECK: '1',
    DENO_DIR: join(folder, '.deno'),
    YARN_ENABLE_TELEMETRY: '0',
    YARN_GLOBAL_FOLDER: join(folder, '.yarn/global'),
  };
}

/** The paths of the programs. The packages of their makers contain them, so no install script has to run. */
export function programsIn(folder: string): Record<'bun' | 'deno' | 'yarn', string> {
  const modules = join(folder, 'programs/node_modules');
  return {
    bun: join(modules, `@oven/bun-linux-${process.arch === 'arm64' ? 'aarch64' : process.arch}/bin/bun`),
    deno: join(modules, `@deno/linux-${process.arch}-glibc/deno`),
    yarn: join(modules, '@yarnpkg/cli-dist/bin/yarn.js'),
  };
}

export async function installPrograms(folder: string): Promise<void> {
  const options = ['--prefer-offline', '--no-audit', '--no-fund', '--ignore-scripts'];
  await runCommand('npm', ['ci', ...options], join(folder, 'programs'));
}

/** Adds the packed package to the versions in `yarn.lock`, with Plug'n'Play, and compiles the application for Node. */
export async function installWithYarn(yarn: string, folder: string): Promise<void> {
  const registry = await runCommand('npm', ['config', 'get', 'registry', '--loglevel=silent'], root);
  await cp(packedTarball(), join(folder, 'package.tgz'));
  await runCommand(process.execPath, [yarn, 'add', 'nestjs-fenced-lock@file:./package.tgz'], folder, {
    ...quietEnvironment(folder),
    YARN_NPM_REGISTRY_SERVER: registry.trim(),
    YARN_NODE_LINKER: 'pnp',
    YARN_PNP_MODE: 'strict',
    // By default, a package may also load the dependencies of the application.
    YARN_PNP_FALLBACK_MODE: 'none',
  });
  const { code } = await transformFile(join(TEMPLATE, 'shop.ts'), swcOptions);
  await writeFile(join(folder, 'shop.js'), code);
}
