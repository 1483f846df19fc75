import { createHash } from 'node:crypto';
import { existsSync, readFileSync } from 'node:fs';
import { copyFile, readFile, rename, writeFile } from 'node:fs/promises';
import { createRequire } from 'node:module';
import { basename, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { oncePerRun } from '../../support/jest/once-per-run.js';
import { root, runCommand } from '../packed-package/run-command.js';

const FLAGS = ['--no-audit', '--no-fund', '--ignore-scripts', '--legacy-peer-deps'];
/** Prisma 8 has other packages and its own tests. */
const PRISMA_7 = /^(prisma$|@prisma\/(client|adapter-))/;
const FILES = ['package.json', 'package-lock.json'];

/** By the name of the package. */
export const CURRENT_VERSIONS: Readonly<Record<string, string>> = JSON.parse(
  readFileSync(new URL('versions/current/package.json', import.meta.url), 'utf8'),
).dependencies;

/** Loads a library of the test application. */
export type Load = NodeJS.Require;

/**
 * Installs the libraries of the lock file in this folder, unless an earlier call has. The better-sqlite3 of
 * `application` is libsql, which has the same API and needs no compiler.
 */
export async function installLibraries(application = 'application'): Promise<Load> {
  const source = fileURLToPath(new URL(application, import.meta.url));
  const files = await Promise.all(FILES.map((file) => readFile(join(source, file))));
  const folder = join(
    root,
    `node_modules/.cache/libraries-${createHash('sha256').update(Buffer.concat(files)).digest('hex').slice(0, 12)}`,
  );
  if (!existsSync(folder)) await oncePerRun(basename(folder), (draft) => install(source, draft, folder));
  return createRequire(join(folder, 'package.json'));
}

/** Installs the latest version of each library in `versions/current`, once in each run. */
export async function installLatestLibraries(): Promise<Load> {
  const folder = await oncePerRun('latest libraries', async (empty) => {
    const dependencies = Object.fromEntries(
      Object.keys(CURRENT_VERSIONS).map((name) => [name, PRISMA_7.test(name) ? '7' : 'latest']),
    );
    await writeFile(join(empty, 'package.json'), JSON.stringify({ type: 'module', dependencies }));
    await runCommand('npm', ['install', '--prefix', empty, ...FLAGS, '--prefer-online'], empty);
  });
  return createRequire(join(folder, 'package.json'));
}

async function install(source: string, draft: string, folder: string): Promise<void> {
  for (const file of FILES) await copyFile(join(source, file), join(draft, file));
  await runCommand('npm', ['ci', '--prefix', draft, ...FLAGS, '--prefer-offline'], draft);
  await rename(draft, folder).catch((error: unknown) => {
    // Another run of Jest may have been faster.
    if (!existsSync(folder)) throw error;
  });
}
