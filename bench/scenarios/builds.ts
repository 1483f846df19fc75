import { cpSync, rmSync } from 'node:fs';
import { FENCED_LOCK, OTHER_BUILD } from '../contenders.js';
import type { ScenarioSettings } from '../scenario.js';
import type { Table } from '../table.js';
import { lockFreeKeys } from './uncontended.js';

const COPY = new URL(`../../node_modules/.cache/other-build-${process.pid}/`, import.meta.url);

/** Compares this build with the one in another clone. */
export async function compareBuilds(settings: ScenarioSettings, concurrency: number): Promise<Table> {
  const { urls, otherClone = '' } = settings;
  // Copied, so that it uses the same installation of Nest and ioredis as this build.
  cpSync(`${otherClone}/dist/esm`, COPY, { recursive: true });
  const comparison = { title: `Against ${otherClone}, ${concurrency} in flight`, rounds: 100 };
  const options = { urls, waits: false, otherBuild: new URL('index.js', COPY).href };
  try {
    return await lockFreeKeys(settings, [OTHER_BUILD, FENCED_LOCK], concurrency, comparison, options);
  } finally {
    rmSync(COPY, { recursive: true });
  }
}
