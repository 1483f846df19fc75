import { cpSync, rmSync } from 'node:fs';
import { FENCED_LOCK, OTHER_BUILD } from '../contenders.js';
import type { ScenarioSettings } from '../scenario.js';
import type { Table } from '../table.js';
import { handOff } from './handoff.js';
import { lockFreeKeys } from './uncontended.js';

const COPY = new URL(`../../node_modules/.cache/other-build-${process.pid}/`, import.meta.url);

/** Compares free locks of this build with those of the build in another clone. */
export function compareBuilds(settings: ScenarioSettings, concurrency: number): Promise<Table> {
  const { urls, otherClone = '' } = settings;
  const comparison = { title: `Against ${otherClone}, ${concurrency} in flight`, rounds: 100 };
  const load = { concurrency, keys: 'reused' } as const;
  return withOtherBuild(settings, (otherBuild) =>
    lockFreeKeys(settings, [OTHER_BUILD, FENCED_LOCK], load, comparison, { urls, waits: false, otherBuild }),
  );
}

export function compareHandOffs(settings: ScenarioSettings): Promise<Table> {
  return withOtherBuild(settings, (otherBuild) =>
    handOff(settings, { contenders: [OTHER_BUILD, FENCED_LOCK], rounds: 15, options: { otherBuild } }),
  );
}

/** @param measure gets the URL of the other build */
async function withOtherBuild(
  { otherClone = '' }: ScenarioSettings,
  measure: (url: string) => Promise<Table>,
): Promise<Table> {
  // Copied, so that it uses the same installation of Nest and ioredis as this build.
  cpSync(`${otherClone}/dist/esm`, COPY, { recursive: true });
  try {
    return await measure(new URL('index.js', COPY).href);
  } finally {
    rmSync(COPY, { recursive: true });
  }
}
