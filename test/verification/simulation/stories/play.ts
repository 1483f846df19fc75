import assert from 'node:assert';
import { CronTime } from 'cron';
import type { Build } from './build.js';
import { GlobalClock } from './global-clock.js';
import type { Observations } from './observations.js';
import type { Scenario } from './scenarios.js';
import { generateStory, GRID_MS, START } from './story.js';
import { SHUTDOWN_SIGNAL, World } from './world.js';

// The search for the next time is slow, and all stories ask for the same ones.
const search = Reflect.get(CronTime.prototype, 'getNextDateFrom');
const results = new Map<string, ReturnType<typeof search>>();
CronTime.prototype.getNextDateFrom = function (start, zone) {
  const key = [this.source, zone ?? Reflect.get(start, 'zoneName'), Math.floor(Number(start) / GRID_MS)].join();
  if (!results.has(key)) results.set(key, search.call(this, start, zone));
  return results.get(key)!;
};

/** Plays the story of a seed in this process. */
export async function play(build: Build, seed: number, scenario: Scenario): Promise<Observations> {
  assert(!build.hasFakeTimers(build.systemRuntime), 'Import global-clock.ts before the package.');
  const clock = new GlobalClock(START, seed);
  // Each instance listens for the signal, and a crashed one never removes its listener.
  process.setMaxListeners(0);
  clock.install(build.systemRuntime.random);
  try {
    return await new World(build, generateStory(seed, scenario), scenario, clock).play();
  } finally {
    clock.uninstall();
    process.removeAllListeners(SHUTDOWN_SIGNAL);
  }
}
