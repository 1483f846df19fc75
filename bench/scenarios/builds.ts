import { FENCED_LOCK, OTHER_BUILD } from '../contenders.js';
import { withOtherBuild } from '../other-build.js';
import type { ScenarioSettings } from '../scenario.js';
import type { Table } from '../table.js';
import { handOff } from './handoff.js';
import { lockFreeKeys } from './uncontended.js';

/** Compares free locks of this build with those of the build in another clone. */
export function compareBuilds(settings: ScenarioSettings, concurrency: number): Promise<Table> {
  const { urls, otherClone = '' } = settings;
  const comparison = { title: `Against ${otherClone}, ${concurrency} in flight`, rounds: 100 };
  const load = { concurrency, keys: 'reused' } as const;
  return withOtherBuild(otherClone, (otherBuild) =>
    lockFreeKeys(settings, [OTHER_BUILD, FENCED_LOCK], load, comparison, { urls, waits: false, otherBuild }),
  );
}

export function compareHandOffs(settings: ScenarioSettings): Promise<Table> {
  return withOtherBuild(settings.otherClone!, (otherBuild) =>
    handOff(settings, { contenders: [OTHER_BUILD, FENCED_LOCK], rounds: 15, options: { otherBuild } }),
  );
}
