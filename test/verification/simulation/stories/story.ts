import type { CatchUpOptions, Duration } from '../../../../lib/index.js';
import { Prng } from '../prng.js';
import type { Scenario } from './scenarios.js';

/* Random stories of a team with one scheduled job. */

export const [MINUTE, HOUR, DAY] = [60_000, 3_600_000, 86_400_000];
/** A Monday, four weeks before summer time. */
export const START = Date.parse('2027-03-01T12:12:30Z');
/** Each scheduled time is a multiple of this. */
export const GRID_MS = 10 * MINUTE;

export interface Schedule {
  readonly cron: string;
  readonly zone?: string;
  /** The same times, counted from midnight in UTC, so that the rules need no cron library. */
  readonly everyMs: number;
  readonly offsetMs: number;
}

export type Mode = 'none' | 'latest' | 'retries' | 'all';

/** What a deployment can change about the job. */
export interface Version {
  readonly schedule: Schedule;
  readonly mode: Mode;
  readonly className: string;
  readonly isDisabled: boolean;
}

export interface Family {
  readonly periodMs: number;
  readonly catchUps: Record<Mode, Duration | CatchUpOptions | undefined>;
  readonly schedules: readonly Schedule[];
}

function catchUpsFor(latest: Duration, all: Duration): Family['catchUps'] {
  return {
    none: undefined,
    latest,
    retries: { within: latest, retryErrors: true },
    all: { within: all, times: 'all' },
  };
}

const NIGHTLY: Family = {
  periodMs: DAY,
  catchUps: catchUpsFor('12h', '3d'),
  schedules: [
    { cron: '0 2 * * *', everyMs: DAY, offsetMs: 2 * HOUR },
    { cron: '0 3 * * *', everyMs: DAY, offsetMs: 3 * HOUR },
    { cron: '0 2 * * *', zone: 'Europe/Berlin', everyMs: DAY, offsetMs: HOUR },
    { cron: '0 2,14 * * *', everyMs: 12 * HOUR, offsetMs: 2 * HOUR },
  ],
};

const HOURLY: Family = {
  periodMs: HOUR,
  catchUps: catchUpsFor('45m', '3h'),
  schedules: [
    { cron: '0 * * * *', everyMs: HOUR, offsetMs: 0 },
    { cron: '20 * * * *', everyMs: HOUR, offsetMs: 20 * MINUTE },
    { cron: '0 * * * *', zone: 'Asia/Kolkata', everyMs: HOUR, offsetMs: 30 * MINUTE },
    { cron: '0 */2 * * *', everyMs: 2 * HOUR, offsetMs: 0 },
  ],
};

const FREQUENT: Family = {
  periodMs: GRID_MS,
  catchUps: catchUpsFor('8m', '3h'),
  schedules: [{ cron: '*/10 * * * *', everyMs: GRID_MS, offsetMs: 0 }],
};

export function nextTime({ everyMs, offsetMs }: Schedule, after: number): number {
  return (Math.floor((after - offsetMs) / everyMs) + 1) * everyMs + offsetMs;
}

export function timesOf(schedule: Schedule, after: number, until: number): number[] {
  const times = [];
  for (let time = nextTime(schedule, after); time <= until; time = nextTime(schedule, time)) times.push(time);
  return times;
}

export function hasTime(schedule: Schedule, time: number): boolean {
  return nextTime(schedule, time - 1) === time;
}

/** An instance starts, tries to get the lock, or ends a run. */
export type Trigger = 'start' | 'attempt' | 'end';

/**
 * - `full history`: its writes fail.
 * - `denied history`: its writes fail with an error that somebody has to fix, as for a missing right.
 * - `no history`: its reads fail too.
 * - `partial`: only a spare server answers for the history.
 * - `partial without locks`: the same, and all other requests fail.
 */
const HISTORY_STYLES = {
  failure: ['full history', 'denied history', 'no history'],
  'partial answers': ['partial', 'partial without locks'],
} as const;
type HistoryStyle = (typeof HISTORY_STYLES)[keyof typeof HISTORY_STYLES][number];

export interface Fault {
  readonly type: 'fault';
  /** The fault begins with the next such `call` after this trigger. Without one, it begins at once. */
  readonly after?: Trigger;
  readonly call?: string;
  /** The operator still reaches the store, unless the whole `store` fails. */
  readonly reach: 'store' | 'all instances' | 'one instance';
  /** `cut` loses one answer, and then refuses. A `frozen` store applies the first requests when the fault ends. */
  readonly style: 'refused' | 'silent' | 'cut' | 'frozen' | 'answers lost' | 'flaky' | HistoryStyle;
  /** With 0, one call fails. */
  readonly durationMs: number;
}

/** A count of calls would let a fault begin elsewhere in a build that sends one more. `add` writes the history. */
const CALLS_AFTER: Record<Trigger, readonly string[]> = {
  start: ['readLogs', 'write record'],
  attempt: ['acquire', 'acquire', 'readLogs', 'write record', 'write record', 'add', 'renew'],
  end: ['markDone', 'markDone', 'write record', 'write record', 'add', 'release'],
};

export type Event =
  | Fault
  /** A negative overlap is the gap between the old and the new instances. */
  | { readonly type: 'deploy'; readonly change: Partial<Version>; readonly overlapMs: number }
  | { readonly type: 'rollback'; readonly overlapMs: number }
  | { readonly type: 'crash'; readonly isOfAll: boolean }
  /** The next runs throw, or crash their processes. */
  | { readonly type: 'fail' | 'poison'; readonly runs: number }
  /** The next executions of a loop throw between two calls. */
  | { readonly type: 'fail between calls'; readonly runs: number }
  | { readonly type: 'slow run'; readonly durationMs: number }
  /** The operator finds the last gaps in the application's own data, and asks for each run. */
  | { readonly type: 'fill gaps'; readonly intervalMs: number }
  | { readonly type: 'stop all' | 'pause' | 'resume' | 'resolve' | 'retry' | 'follow advice' };

/** `turn off` and `turn on` are deployments with `disabled: true` in `@Cron`, and without it. `restart` changes nothing. */
type Action = Event['type'] | 'turn off' | 'turn on' | 'restart' | 'new schedule' | 'sudden fault';

export interface Story {
  readonly family: Family;
  readonly version: Version;
  readonly instances: number;
  readonly runMs: number;
  readonly latencyMs: number;
  /** How long `onApplicationBootstrap` takes. */
  readonly startupMs: number;
  /** With faults: how long the operator takes to run an advised command. */
  readonly adviceDelayMs: number;
  readonly steps: readonly { readonly at: number; readonly event: Event }[];
  /** When the job is resumed and gets instances again. It then runs two more times. */
  readonly recoverAt: number;
}

const WEIGHTS: Record<Event['type'], number> = {
  deploy: 6,
  rollback: 1,
  'stop all': 3,
  crash: 2,
  fail: 2,
  'slow run': 1,
  pause: 2,
  resume: 0,
  resolve: 1,
  retry: 1,
  'follow advice': 1,
  'fill gaps': 0,
  fault: 0,
  poison: 0,
  'fail between calls': 0,
};
const TROUBLES: readonly Event['type'][] = [
  'stop all',
  'crash',
  'fail',
  'slow run',
  'pause',
  'fault',
  'poison',
  'fail between calls',
];
const MODES: readonly Mode[] = ['none', 'none', 'latest', 'retries', 'all', 'all', 'all'];
const OVERLAPS_MS = [30_000, 30_000, 30_000, 5 * MINUTE, 40 * MINUTE, -20_000, -20_000];

/** Chance alone would rarely put these steps in this order. Random steps come between them. */
const PLOTS_WITH_DISABLED_JOB: readonly (readonly Action[])[] = [
  ['turn off', 'turn on'],
  ['fail', 'turn off', 'turn on'],
  ['stop all', 'turn off', 'turn on'],
  ['stop all', 'turn off', 'turn on'],
  ['turn off', 'stop all', 'turn on'],
  ['pause', 'turn off', 'resume', 'turn on'],
  ['pause', 'turn off', 'resume', 'turn on'],
  ['turn off', 'pause', 'turn on', 'resume'],
];

/** In these plots, scheduled times pass between the steps. */
const PLOTS_WITH_RESTARTS: readonly (readonly Action[])[] = [
  ['poison', 'restart'],
  ['fail', 'restart'],
  ['new schedule', 'rollback'],
  ['stop all', 'restart', 'fill gaps'],
];
/** The new instances have never seen the record, and take the job for new. */
const PLOT_WITH_PARTIAL_ANSWERS: readonly Action[] = ['stop all', 'sudden fault', 'restart'];

function pickPlot({ disablesJob, hasRestarts, hasFaults, historyFault, isLoop }: Scenario, prng: Prng): Action[] {
  if (disablesJob) return [...prng.pick(PLOTS_WITH_DISABLED_JOB)];
  if (hasRestarts && !isLoop) return [...prng.pick(PLOTS_WITH_RESTARTS)];
  if (historyFault === 'partial answers' && prng.chance(0.5)) return [...PLOT_WITH_PARTIAL_ANSWERS];
  return hasFaults ? ['fault'] : [];
}

export function generateStory(seed: number, scenario: Scenario): Story {
  const prng = new Prng(seed);
  const family = prng.pick(scenario.hasFaults ? [NIGHTLY, HOURLY, HOURLY, HOURLY, FREQUENT] : [NIGHTLY, HOURLY]);
  const version = {
    schedule: prng.pick(family.schedules),
    mode: prng.pick(MODES),
    className: 'Job',
    isDisabled: false,
  };
  const plot = pickPlot(scenario, prng);
  const staysUp = prng.chance(0.4);
  const steps: Story['steps'][number][] = [];
  let { schedule } = version;
  let [isDown, isPaused, hasTrouble] = [false, false, false];
  // Most jobs have had a run before anything happens.
  let at = START + (prng.chance(0.85) ? family.periodMs : MINUTE);
  let faultUntil = 0;
  const addFault = (given: Fault, from: number): void => {
    const fault = scenario.historyFault ? toHistoryFault(given, scenario.historyFault, family, prng) : given;
    const isAtRun = fault.after === 'attempt' || fault.after === 'end';
    faultUntil = Math.max(faultUntil, (isAtRun ? nextTime(schedule, from) : from) + fault.durationMs);
    steps.push({ at: from, event: fault });
  };
  if (scenario.hasFaults && prng.chance(0.08)) addFault(toFault('start', family, prng), START - 500);
  const [fewest, most] = scenario.hasFaults ? [2, 4] : scenario.disablesJob ? [4, 5] : [4, 8];
  for (let count = fewest + prng.below(most - fewest + 1); count > 0 || plot.length > 0; count--) {
    const pickAction: () => Action = prng.weightedPicker({
      ...WEIGHTS,
      ...(isDown && { 'stop all': 0, crash: 0, fail: 1, 'slow run': 0, rollback: 2, deploy: 10 }),
      ...(isPaused && { pause: 0, resume: 6 }),
      ...(hasTrouble && { resolve: 2, retry: 2, 'follow advice': 2, 'fill gaps': 2 }),
      ...(scenario.hasFaults && (faultUntil > at + MINUTE ? { fault: 2, deploy: 14 } : { fault: 10 })),
      ...(scenario.hasRestarts && { poison: 3 }),
      ...(scenario.isLoop && { 'fail between calls': 3 }),
      ...(staysUp && { 'stop all': 0, fail: 3, 'slow run': 2 }),
    });
    const isOfPlot = plot.length > 0 && prng.chance(0.75);
    const action = isOfPlot ? plot.shift()! : pickAction();
    const event = toEvent(action, family, staysUp, prng);
    const { type } = event;
    // A backlog needs a long downtime, and a job that is enabled again within its `catchUp`.
    const timing =
      (action === 'turn off' && isDown) || action === 'sudden fault' || (isOfPlot && scenario.hasRestarts)
        ? 'muchLater'
        : action === 'turn on' && prng.chance(0.4)
          ? 'soon'
          : pickTiming(type, prng);
    const isInFault = faultUntil > at + 20_000 && type !== 'fault' && type !== 'crash' && prng.chance(0.6);
    at = isInFault
      ? betweenSeconds(at + 10_000 + prng.below(faultUntil - at - 10_000))
      : pickMoment(timing, at, nextTime(schedule, at + 2 * MINUTE), family, prng);
    if (scenario.hasFaults && type === 'deploy' && faultUntil < at && prng.chance(0.3))
      addFault(toFault('start', family, prng), at - 100);
    if (event.type === 'fault') addFault(event, at);
    else steps.push({ at, event });
    if (event.type === 'deploy') schedule = event.change.schedule ?? schedule;
    if (type === 'deploy' || type === 'rollback') isDown = false;
    if (type === 'stop all' || (event.type === 'crash' && event.isOfAll)) isDown = true;
    if (type === 'pause' || type === 'resume') isPaused = type === 'pause';
    hasTrouble ||= TROUBLES.includes(type);
  }
  return {
    family,
    version,
    instances: prng.pick([1, 1, 2]),
    runMs: prng.pick([5000, 5000, 5000, 40_000]),
    latencyMs: prng.pick([0, 0, 0, 0, 10]),
    steps: steps.filter((_, index) => !scenario.omittedSteps?.includes(index)),
    recoverAt: betweenSeconds(Math.max(at, faultUntil) + 10 * MINUTE + prng.below((2 * family.periodMs) / 1000) * 1000),
    adviceDelayMs: prng.pick([700, 700, 20_700, 5 * MINUTE + 700, 1.3 * family.periodMs + 700, 30 * DAY]),
    startupMs: scenario.hasRestarts ? prng.pick([0, 0, 20_000]) : 0,
  };
}

function toFault(after: Trigger | undefined, { periodMs }: Family, prng: Prng): Fault {
  const short = [0, 0, 2000, 15_000, 45_000, 45_000, 5 * MINUTE, 5 * MINUTE, 40 * MINUTE];
  const durationMs = prng.pick([...short, 1.5 * periodMs, 3.5 * periodMs, Math.min(8.5 * periodMs, 2.5 * DAY)]);
  const styles = ['refused', 'silent', 'cut', 'frozen'] as const;
  return {
    type: 'fault',
    ...(after && { after, call: prng.pick(CALLS_AFTER[after]) }),
    reach: prng.pick(['store', 'store', 'all instances', 'one instance', 'one instance']),
    style: prng.pick(durationMs > 40 * MINUTE ? styles : [...styles, 'answers lost', 'flaky']),
    durationMs: after ? durationMs : Math.max(durationMs, 2000),
  };
}

/** Such a fault matters once it has lasted for some runs. */
function toHistoryFault(fault: Fault, kind: keyof typeof HISTORY_STYLES, { periodMs }: Family, prng: Prng): Fault {
  const durationMs = prng.pick([fault.durationMs, 1.5 * periodMs, 3.5 * periodMs]);
  return { ...fault, reach: 'store', style: prng.pick<HistoryStyle>(HISTORY_STYLES[kind]), durationMs };
}

function toEvent(type: Action, family: Family, staysUp: boolean, prng: Prng): Event {
  const { schedules, periodMs } = family;
  switch (type) {
    case 'fault':
      return toFault(prng.pick([undefined, undefined, 'attempt', 'attempt', 'attempt', 'end', 'end']), family, prng);
    case 'deploy': {
      const schedule = { schedule: prng.pick(schedules) };
      const [mode, name] = [{ mode: prng.pick(MODES) }, { className: `Job${prng.below(9)}` }];
      const change = prng.pick([schedule, schedule, schedule, mode, name, {}, {}]);
      return { type, change, overlapMs: prng.pick(OVERLAPS_MS) };
    }
    case 'sudden fault':
      return toFault(undefined, family, prng);
    case 'restart':
    case 'new schedule':
      return {
        type: 'deploy',
        change: type === 'restart' ? {} : { schedule: prng.pick(schedules) },
        overlapMs: 30_000,
      };
    case 'turn off':
    case 'turn on': {
      const schedule = prng.chance(type === 'turn off' ? 0.5 : 0.2) && { schedule: prng.pick(schedules) };
      const change = { ...schedule, isDisabled: type === 'turn off' };
      return { type: 'deploy', change, overlapMs: prng.pick(OVERLAPS_MS) };
    }
    case 'rollback':
      return { type, overlapMs: prng.pick(OVERLAPS_MS) };
    case 'crash':
      return { type, isOfAll: !staysUp && prng.chance(0.3) };
    case 'fail':
      return { type, runs: prng.pick([1, 1, 3]) };
    case 'poison':
    case 'fail between calls':
      return { type, runs: prng.pick([1, 2, 6]) };
    case 'slow run':
      return { type, durationMs: prng.pick(periodMs < HOUR ? [2 * MINUTE, 12 * MINUTE] : [10 * MINUTE, 70 * MINUTE]) };
    case 'fill gaps':
      return { type, intervalMs: prng.pick([5000, 3 * MINUTE]) };
    case 'stop all':
    case 'pause':
    case 'resume':
    case 'resolve':
    case 'retry':
    case 'follow advice':
      return { type };
  }
}

type Timing = 'soon' | 'withinPeriod' | 'muchLater' | 'nearRun' | 'inRun';

function pickTiming(type: Event['type'], prng: Prng): Timing {
  if (type === 'crash') return 'inRun';
  return prng.weightedPicker({ soon: 2, withinPeriod: 4, muchLater: 2, nearRun: 1, inRun: 1 })();
}

function pickMoment(timing: Timing, previous: number, dueAt: number, { periodMs }: Family, prng: Prng): number {
  const moments = {
    soon: previous + 10_000 + prng.below(10 * MINUTE),
    withinPeriod: previous + 10_000 + prng.below(periodMs),
    muchLater: previous + periodMs + prng.below(3 * periodMs),
    nearRun: dueAt - 90_000 + prng.below(180_000),
    inRun: dueAt - 1000 + prng.below(5000),
  };
  return betweenSeconds(moments[timing]);
}

/** No step falls on a whole second, where its order with a tick would be undefined. */
function betweenSeconds(time: number): number {
  return Math.floor(time / 1000) * 1000 + 500;
}
