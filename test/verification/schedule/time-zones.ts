/** Compares a year of runs in all time zones with an independent calculation, and sends or prints the result. */
import { CronTime } from 'cron';
import { enforceSchedule, tickAt } from '../../../lib/nest/schedule/internals/cron-job.js';

const [STEP_MS, HOUR_MS, DAY_MS] = [900_000, 3_600_000, 86_400_000];
const [START, END] = [Date.UTC(2026, 0, 2), Date.UTC(2027, 0, 2)];

/** Each expression, with a pattern for the wall times that it means, such as `Sun, 01 Nov 2026 02:00`. */
const FIXED = {
  '0 2 1 * *': /, 01 .* 02:00/,
  '0 3 * * 0': /^Sun.* 03:00/,
  '0 0 * * *': / 00:00/,
  '30 1 * * *': / 01:30/,
  '0 2 * * *': / 02:00/,
  '30 2 * * *': / 02:30/,
  '0 3 * * *': / 03:00/,
};
const PERIODIC = { '0 * * * *': /:00$/, '30 * * * *': /:30$/, '*/15 * * * *': /./ };

let now = START;
Date.now = () => now;
let comparedRuns = 0;

function memoize<K, V>(calculate: (key: K) => V): (key: K) => V {
  const values = new Map<K, V>();
  return (key) => values.get(key) ?? values.set(key, calculate(key)).get(key)!;
}

// All zones ask for the same wall times.
const matcherOf = memoize((pattern: RegExp) =>
  memoize((step: number) => pattern.test(new Date(step * STEP_MS).toUTCString().slice(0, 22))),
);
const wallScheduleOf = memoize((expression: string) => {
  const cronTime = new CronTime(expression, 'UTC');
  return memoize((second: number) => cronTime.getNextDateFrom(new Date(second * 1000), 'UTC'));
});

/** Reads the clock of a zone on each day, without `cron` and without the code under test. */
function clockOf(timeZone: string) {
  const format = new Intl.DateTimeFormat('sv', { timeZone, dateStyle: 'short', timeStyle: 'medium' });
  const offsetAt = (time: number) => Date.parse(`${format.format(time)}Z`) - time;
  const changes: [time: number, offset: number][] = [[0, offsetAt(START - 2 * DAY_MS)]];
  for (let day = START - 2 * DAY_MS; day < END; day += DAY_MS) {
    const [, offset] = changes.at(-1)!;
    if (offsetAt(day + DAY_MS) === offset) continue;
    let time = day;
    for (const step of [HOUR_MS, STEP_MS]) while (offsetAt(time + step) === offset) time += step;
    changes.push([time + STEP_MS, offsetAt(time + STEP_MS)]);
  }
  const wallAt = (time: number) => time + changes.findLast(([from]) => from <= time)![1];
  return { timeZone, changes, wallAt };
}

type Clock = ReturnType<typeof clockOf>;

/** Returns the times of all runs, and the ends of gaps in which a run would have been. */
function expectedRuns({ wallAt }: Clock, pattern: RegExp, isPeriodic: boolean, from: number, to: number) {
  const matchesStep = matcherOf(pattern);
  const matches = (wall: number) => matchesStep(wall / STEP_MS);
  const [times, gaps] = [[] as number[], new Set<number>()];
  let highest = wallAt(from - DAY_MS);
  for (let time = from - DAY_MS; time <= to; time += STEP_MS) {
    const wall = wallAt(time);
    for (let skipped = highest + STEP_MS; skipped < wall; skipped += STEP_MS)
      if (time > from && matches(skipped)) gaps.add(time);
    if (time > from && (isPeriodic || wall > highest) && matches(wall)) times.push(time);
    highest = Math.max(highest, wall);
  }
  return { times, gaps: [...gaps] };
}

/**
 * `cron` needs about a millisecond to find a time. So it searches in the zone itself only near a change of the clocks,
 * and at the start of the year. Elsewhere the offset is constant, and its answer for the same wall time is reused.
 */
function cronTimeOf({ timeZone, changes, wallAt }: Clock, expression: string): CronTime {
  const cronTime = new CronTime(expression, timeZone);
  const wallTimeAfter = (wall: number) => wallScheduleOf(expression)(Math.floor(wall / 1000));
  const sendAt = cronTime.sendAt.bind(cronTime);
  const edges = [START, ...changes.map(([time]) => time)];
  return Object.assign(cronTime, {
    sendAt() {
      const next = wallTimeAfter(wallAt(now)).minus(wallAt(now) - now);
      return edges.some((edge) => edge > now - 2 * DAY_MS && edge < next.toMillis() + 2 * DAY_MS) ? sendAt() : next;
    },
  });
}

/** Returns the scheduled times of the runs of an instance that starts shortly after `from`. */
function actualRuns(cronTime: CronTime, from: number, to: number) {
  const [times, schedule] = [[] as number[], enforceSchedule(cronTime)];
  for (now = from + 5; ;) {
    now = cronTime.sendAt().toMillis() + 5;
    if (now - 5 > to) return times;
    const { time, isFalseStart } = tickAt(cronTime, now, schedule);
    if (!isFalseStart) times.push(time!);
  }
}

function findDifferences(clock: Clock, expression: string, pattern: RegExp, from: number, to: number) {
  const isPeriodic = expression in PERIODIC;
  const { times, gaps } = expectedRuns(clock, pattern, isPeriodic, from, to);
  const actual = actualRuns(cronTimeOf(clock, expression), from, to);
  comparedRuns += actual.length;
  const extra = actual.filter((time, index) => !times.includes(time) || actual[index - 1] === time);
  // A time that does not exist has one run soon after the gap.
  const replacements = gaps.map((gap) => extra.find((time) => time >= gap && time <= gap + 2 * HOUR_MS));
  const describe = (what: string) => (time: number) =>
    `${clock.timeZone} ${expression}: ${what} at ${new Date(time).toISOString()}, from ${new Date(from).toISOString()}`;
  return [
    ...extra.filter((time) => !replacements.includes(time)).map(describe('extra run')),
    ...times.filter((time) => !actual.includes(time)).map(describe('no run')),
    ...gaps.filter((_, index) => !isPeriodic && !replacements[index]).map(describe('no run for the gap')),
  ];
}

function aroundChanges(clock: Clock, starts: readonly number[]) {
  return clock.changes
    .slice(1)
    .flatMap(([change]) =>
      Object.entries({ ...FIXED, ...PERIODIC }).flatMap(([expression, pattern]) =>
        starts.flatMap((steps) =>
          findDifferences(clock, expression, pattern, change + steps * STEP_MS, change + 3 * HOUR_MS),
        ),
      ),
    );
}

const zones = Intl.supportedValuesOf('timeZone').map(clockOf);
// The scheduler and the package know a zone only by its offsets, so one zone stands for all with the same ones.
const clocks = [...new Map(zones.map((clock) => [String(clock.changes), clock])).values()];
const differences = [
  ...clocks.flatMap((clock) => [
    ...aroundChanges(clock, [-12, 0]),
    ...Object.entries(FIXED).flatMap(([expression, pattern]) =>
      findDifferences(clock, expression, pattern, START, END),
    ),
  ]),
  ...['America/New_York', 'Europe/Berlin', 'Australia/Sydney', 'Antarctica/Troll'].flatMap((zone) =>
    aroundChanges(clockOf(zone), [-3, -1, 2]),
  ),
];
const result = { zones: zones.length, clocks: clocks.length, comparedRuns, differences };
export type TimeZonesResult = typeof result;
if (process.send) process.send(result);
else console.log(result);
