import { createHash } from 'node:crypto';
import { existsSync } from 'node:fs';
import { readFile, rename, writeFile } from 'node:fs/promises';
import { createRequire } from 'node:module';
import { basename, join } from 'node:path';
import { oncePerRun } from '../../support/once-per-run.js';
import { root, runCommand } from '../packed-package/run-command.js';

/** Loads a library of the test application. */
export type Load = NodeJS.Require;

/**
 * Installs the libraries of the `package.json` in this folder, unless an earlier call has. The better-sqlite3 of
 * `application` is libsql, which has the same API and needs no compiler.
 */
export async function installLibraries(application = 'application'): Promise<Load> {
  const manifest = await readFile(new URL(`${application}/package.json`, import.meta.url));
  const folder = join(
    root,
    `node_modules/.cache/libraries-${createHash('sha256').update(manifest).digest('hex').slice(0, 12)}`,
  );
  if (!existsSync(folder)) await oncePerRun(basename(folder), (draft) => install(manifest, draft, folder));
  return createRequire(join(folder, 'package.json'));
}

async function install(manifest: Buffer, draft: string, folder: string): Promise<void> {
  await writeFile(join(draft, 'package.json'), manifest);
  const flags = ['--no-audit', '--no-fund', '--ignore-scripts', '--legacy-peer-deps', '--prefer-offline'];
  await runCommand('npm', ['install', '--prefix', draft, ...flags], draft);
  await rename(draft, folder).catch((error: unknown) => {
    // Another run of Jest may have been faster.
    if (!existsSync(folder)) throw error;
  });
}
