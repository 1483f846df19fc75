import { createHash } from 'node:crypto';
import { existsSync } from 'node:fs';
import { copyFile, readFile, rename } from 'node:fs/promises';
import { createRequire } from 'node:module';
import { basename, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { oncePerRun } from '../../support/once-per-run.js';
import { root, runCommand } from '../packed-package/run-command.js';

const FILES = ['package.json', 'package-lock.json'];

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

async function install(source: string, draft: string, folder: string): Promise<void> {
  for (const file of FILES) await copyFile(join(source, file), join(draft, file));
  const flags = ['--no-audit', '--no-fund', '--ignore-scripts', '--legacy-peer-deps', '--prefer-offline'];
  await runCommand('npm', ['ci', '--prefix', draft, ...flags], draft);
  await rename(draft, folder).catch((error: unknown) => {
    // Another run of Jest may have been faster.
    if (!existsSync(folder)) throw error;
  });
}
