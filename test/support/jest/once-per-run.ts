import { existsSync, mkdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';

const POLL_INTERVAL_MS = 50;

/** Returns the folder that is deleted after the run. Only Jest and the fault lab create one. */
export function runFolder(): string | undefined {
  return process.env['TEST_RUN_FOLDER'];
}

/**
 * Calls `create` with an empty folder, unless a worker of this run has done so under the same name. All callers
 * wait for that one call, and get its folder or its error.
 */
export async function oncePerRun(name: string, create: (folder: string) => Promise<unknown>): Promise<string> {
  const folder = join(runFolder()!, encodeURIComponent(name).replaceAll('%', '_'));
  const outcome = `${folder}.outcome`;
  // Only the call that creates the folder gets its path.
  if (mkdirSync(folder, { recursive: true }) !== undefined) {
    const failure = await create(folder).then(() => '', String);
    writeFileSync(`${outcome}.draft`, failure);
    renameSync(`${outcome}.draft`, outcome);
  }
  while (!existsSync(outcome)) await sleep(POLL_INTERVAL_MS);
  const failure = readFileSync(outcome, 'utf8');
  if (failure) throw new Error(`Can't prepare ${name}: ${failure}`);
  return folder;
}
