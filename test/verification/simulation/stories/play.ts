import assert from 'node:assert';
import { CronTime } from 'cron';
import type { CronFields } from '../../../../lib/jobs/schedule/cron-fields.js';
import type { Build } from './build.js';
import { GlobalClock } from './global-clock.js';
import type { Observations } from './observations.js';
import type { Scenario } from './scenarios.js';
import { generateStory, GRID_MS, START } from './story.js';
import { SHUTDOWN_SIGNAL, World } from './world.js';

const counts = { searches: 0, calculations: 0 };

// The search for the next time is slow, and all stories ask for the same ones.
const search = Reflect.get(CronTime.prototype, 'getNextDateFrom');
const results = new Map<string, ReturnType<typeof search>>();
CronTime.prototype.getNextDateFrom = function (start, zone) {
  counts.searches++;
  const key = [this.source, zone ?? Reflect.get(start, 'zoneName'), Math.floor(Number(start) / GRID_MS)].join();
  if (!results.has(key)) results.set(key, search.call(this, start, zone));
  return results.get(key)!;
};

export function countCalculations({ prototype }: typeof CronFields): void {
  const calculate = Reflect.get(prototype, 'findTimeAfter');
  prototype.findTimeAfter = function (time) {
    counts.calculations++;
    return calculate.call(this, time);
  };
}

/** Plays the story of a seed in this process. */
export async function play(build: Build, seed: number, scenario: Scenario): Promise<Observations> {
  assert(!build.hasFakeTimers(build.systemRuntime), 'Import global-clock.ts before the package.');
  const clock = new GlobalClock(START, seed);
  // Each instance listens for the signal, and a crashed one never removes its listener.
  process.setMaxListeners(0);
  clock.install(build.systemRuntime.random);
  try {
    const story = generateStory(seed, scenario);
    counts.searches = counts.calculations = 0;
    const seen = await new World(build, story, scenario, clock).play();
    Object.assign(seen.costs, counts);
    return seen;
  } finally {
    clock.uninstall();
    process.removeAllListeners(SHUTDOWN_SIGNAL);
  }
}
