import assert from 'node:assert';
import { CronTime } from 'cron';
import { formatTime } from '../../../../lib/common/errors.js';
import { hasFakeTimers, systemRuntime } from '../../../../lib/common/runtime.js';
import type { RunResult, Trace } from '../campaign.js';
import { Prng } from '../prng.js';
import { GlobalClock } from './global-clock.js';
import type { Observations } from './observations.js';
import { judge, type Verdict } from './rules.js';
import type { Scenario } from './scenarios.js';
import { generateStory, GRID_MS, START, type Story } from './story.js';
import { SHUTDOWN_SIGNAL, World } from './world.js';

// The search for the next time is slow, and all stories ask for the same ones.
const search = Reflect.get(CronTime.prototype, 'getNextDateFrom');
const results = new Map<string, ReturnType<typeof search>>();
CronTime.prototype.getNextDateFrom = function (start, zone) {
  const key = [this.source, zone ?? Reflect.get(start, 'zoneName'), Math.floor(Number(start) / GRID_MS)].join();
  if (!results.has(key)) results.set(key, search.call(this, start, zone));
  return results.get(key)!;
};

export type StoryResult = RunResult & Verdict;

export async function simulate(seed: number, scenario: Scenario, trace?: Trace): Promise<StoryResult> {
  const [story, clock, prng] = [generateStory(seed), new GlobalClock(START), new Prng(seed)];
  // Each instance listens for the signal, and a crashed one never removes its listener.
  process.setMaxListeners(0);
  clock.install(() => prng.fraction());
  try {
    assert(!hasFakeTimers(systemRuntime), 'Import global-clock.ts before the package.');
    const seen = await new World(story, scenario, clock).play();
    const verdict = judge(seen);
    if (trace) for (const line of [...tell(story, seen), ...verdict.wrongReports]) trace(line);
    return { seed, grants: seen.runs.length, ...verdict };
  } finally {
    clock.uninstall();
    process.removeAllListeners(SHUTDOWN_SIGNAL);
  }
}

function tell({ steps }: Story, { lives, runs, warnings, checks, requests, resolved }: Observations): string[] {
  const format = (time: number): string => formatTime(new Date(time));
  const events = [
    ...steps.map(({ at, event }) => ({ at, text: JSON.stringify(event) })),
    ...lives.map(({ from, id, schedule, mode }) => ({
      at: from,
      text: `#${id} starts with ${schedule.cron} in ${schedule.zone ?? 'UTC'}, catchUp: ${mode}`,
    })),
    ...runs.map(({ from, life, time, result }) => ({ at: from, text: `#${life.id} runs ${format(time)}: ${result}` })),
    ...warnings.map(({ at, life, text }) => ({ at, text: `#${life.id}: ${text}` })),
    ...requests.map(({ at, time }) => ({ at, text: `the operator asks for ${format(time)}` })),
    ...resolved.map(({ at, first, last }) => ({
      at,
      text: `the operator resolves ${format(first)} to ${format(last)}`,
    })),
    ...checks.map(({ at, fails, named }) => ({
      at,
      text: fails ? `the check fails: ${named.map(({ first }) => format(first)).join(', ')}` : 'the check passes',
    })),
  ];
  return events.sort((one, other) => one.at - other.at).map(({ at, text }) => `${format(at)} ${text}`);
}
