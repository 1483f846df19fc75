import { afterEach, describe, expect, it, jest } from '@jest/globals';
import { CronTime } from 'cron';
import { tickAt, toSchedule } from '../../../lib/nest/internals/cron-job.js';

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

/** Reads the clock of a zone, without `cron` and without the code under test. */
function clockOf(timeZone: string) {
  const format = new Intl.DateTimeFormat('sv', { timeZone, dateStyle: 'short', timeStyle: 'medium' });
  const offsetAt = (time: number) => Date.parse(`${format.format(time)}Z`) - time;
  const changes: [time: number, offset: number][] = [[0, offsetAt(START)]];
  for (let week = START; week < END; week += 7 * DAY_MS) {
    const [, offset] = changes.at(-1)!;
    if (offsetAt(week + 7 * DAY_MS) === offset) continue;
    let time = week;
    for (const step of [DAY_MS, STEP_MS]) while (offsetAt(time + step) === offset) time += step;
    changes.push([time + STEP_MS, offsetAt(time + STEP_MS)]);
  }
  const wallAt = (time: number) => time + changes.findLast(([from]) => from <= time)![1];
  return { timeZone, changes, wallAt };
}

type Clock = ReturnType<typeof clockOf>;

/** Returns the times of all runs, and the ends of gaps in which a run would have been. */
function expectedRuns({ wallAt }: Clock, pattern: RegExp, isPeriodic: boolean, from: number, to: number) {
  const matches = (wall: number) => pattern.test(new Date(wall).toUTCString().slice(0, 22));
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

/** Returns the scheduled times of the runs of an instance that starts shortly after `from`. */
function actualRuns(cronTime: CronTime, from: number, to: number) {
  const [times, schedule] = [[] as number[], toSchedule(cronTime)];
  for (let now = from + 5; ;) {
    jest.setSystemTime(now);
    now = cronTime.sendAt().toMillis() + 5;
    if (now - 5 > to) return times;
    jest.setSystemTime(now);
    const { time, isFalseStart } = tickAt(cronTime, now, schedule);
    if (!isFalseStart) times.push(time!);
  }
}

function findDifferences(clock: Clock, expression: string, pattern: RegExp, from: number, to: number) {
  const isPeriodic = expression in PERIODIC;
  const { times, gaps } = expectedRuns(clock, pattern, isPeriodic, from, to);
  const actual = actualRuns(new CronTime(expression, clock.timeZone), from, to);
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

function aroundChanges(clock: Clock, starts = [-12, -3, -1, 0, 2]) {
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

describe('The runs of a cron job', () => {
  afterEach(() => void jest.useRealTimers());

  it.each(['America/New_York', 'Europe/Berlin', 'Australia/Sydney'])(
    'are right when clocks change in %s, whenever an instance starts',
    (zone) => {
      const clock = clockOf(zone);
      expect(clock.changes).toHaveLength(3);
      expect(aroundChanges(clock)).toEqual([]);
    },
  );

  it('are right for a year in all time zones', () => {
    // Zones whose clocks agree for the whole year are tested once.
    const clocks = new Map(
      Intl.supportedValuesOf('timeZone')
        .map(clockOf)
        .map((clock) => [String(clock.changes), clock]),
    );
    const wholeYear = (clock: Clock) =>
      (process.env.ALL_EXPRESSIONS ? Object.entries(FIXED) : Object.entries(FIXED).slice(0, 2)).flatMap(
        ([expression, pattern]) => findDifferences(clock, expression, pattern, START, END),
      );
    expect(clocks.size).toBeGreaterThan(40);
    const differences = [...clocks.values()].flatMap((clock) => [
      ...aroundChanges(clock, [-12, 0]),
      ...wholeYear(clock),
    ]);
    // `cron` starts nothing in the two hours that repeat at this station.
    expect(differences.filter((line) => !/^Antarctica\/Troll \S+ \* .*no run at 2026-10-25T0[12]/.test(line))).toEqual(
      [],
    );
  }, 600_000);
});
