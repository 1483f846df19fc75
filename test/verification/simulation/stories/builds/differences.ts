import { namesTime } from '../facts.js';
import type { Check, Costs, Observations } from '../observations.js';
import { readWarning } from '../reports.js';
import { START, timesOf } from '../story.js';
import { format } from '../tell.js';

/** Describes one aspect of a story: a text for each scheduled time or moment that has one. */
type View = (seen: Observations) => Map<number, string>;

export interface Difference {
  readonly kind: Kind;
  readonly time: number;
  readonly before: string;
  readonly after: string;
}

/** A further request to the store can delay a start by this much. */
const START_TOLERANCE_MS = 1000;
/** A cost is a difference once it has grown by this factor. */
const COST_GROWTH = 1.5;

export const KINDS = [
  'end of the story',
  'runs',
  'start of a run',
  'check',
  'reasons of the check',
  'health',
  'times in warnings',
  'number of warnings',
  'writes',
  'searches',
  'calculations',
] as const;
export type Kind = (typeof KINDS)[number];

export function findDifferences(before: Observations, after: Observations): Difference[] {
  const compare = (kind: Kind, view: View, absent?: string): Difference[] => {
    const [one, other] = [view(before), view(after)];
    // Without a text for an absent time, another kind reports it.
    return sortedOnce([...one.keys(), ...other.keys()]).flatMap((time) => {
      const [first, second] = [one.get(time) ?? absent, other.get(time) ?? absent];
      if (first === undefined || second === undefined || first === second) return [];
      return { kind, time, before: first, after: second };
    });
  };
  return [
    ...compare('runs', viewRuns, 'no run'),
    ...findMovedStarts(before, after),
    ...compare(
      'check',
      ({ checks }) => new Map(checks.map(({ at, fails }) => [at, fails ? 'fails' : 'passes'])),
      'no answer',
    ),
    ...compare(
      'reasons of the check',
      ({ checks }) => new Map(checks.filter(({ fails }) => fails).map((check) => [check.at, listReasons(check)])),
    ),
    ...compare('health', ({ health }) => new Map(health.map(({ at, status }) => [at, status])), 'no answer'),
    ...compare('times in warnings', viewNamedTimes, 'not named'),
    ...compare('number of warnings', ({ warnings, end }) => new Map([[end, String(warnings.length)]])),
    ...findGrownCosts(before, after),
  ];
}

function findGrownCosts({ costs: before }: Observations, { costs: after, end }: Observations): Difference[] {
  return (Object.keys(before) as (keyof Costs)[])
    .filter((kind) => before[kind] > 0 && after[kind] >= COST_GROWTH * before[kind])
    .map((kind) => ({ kind, time: end, before: String(before[kind]), after: String(after[kind]) }));
}

function viewRuns({ runs }: Observations): Map<number, string> {
  const results = (time: number): string[] => runs.filter((run) => run.time === time).map(({ result }) => result);
  return new Map(runs.map(({ time }) => [time, results(time).join(', ')]));
}

function findMovedStarts(before: Observations, after: Observations): Difference[] {
  return sortedOnce(before.runs.map(({ time }) => time)).flatMap((time) => {
    const starts = ({ runs }: Observations): number[] =>
      runs.filter((run) => run.time === time).map(({ from }) => from);
    const [one, other] = [starts(before), starts(after)];
    if (one.length !== other.length || one.every((at, index) => Math.abs(at - other[index]!) <= START_TOLERANCE_MS))
      return [];
    return { kind: 'start of a run', time, before: one.map(format).join(', '), after: other.map(format).join(', ') };
  });
}

function listReasons({ isOverdue, isHanging, named }: Check): string {
  const times = named.map(({ first, last }) => sortedOnce([first, last]).map(format).join(' to '));
  return [isOverdue ? 'overdue' : [], isHanging ? 'hanging' : [], ...new Set(times)].flat().join(', ');
}

function viewNamedTimes({ lives, warnings, end }: Observations): Map<number, string> {
  const reports = warnings.flatMap(readWarning).filter(({ source }) => source === 'log');
  const times = lives.flatMap(({ schedule }) => timesOf(schedule, START, end));
  return new Map(
    times.filter((time) => reports.some((each) => namesTime(each, time, lives))).map((time) => [time, 'named']),
  );
}

function sortedOnce(times: readonly number[]): number[] {
  return [...new Set(times)].sort((one, other) => one - other);
}
