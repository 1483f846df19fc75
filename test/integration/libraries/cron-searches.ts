import { createRequire } from 'node:module';
import { readStoredSchedule } from '../../../lib/jobs/schedule/stored-schedule.js';
import { enforceSchedule, type CronTime } from '../../../lib/nest/schedule/internals/cron-job.js';
import { readFields } from '../../../lib/nest/schedule/internals/parsed-fields.js';
import { Prng } from '../../verification/simulation/prng.js';

type CronTimeClass = new (expression: string, zone?: string, utcOffset?: number) => CronTime;

const [HOUR_MS, DAY_MS] = [3_600_000, 86_400_000];
/** Each zone, with the moments at which its clocks change. One without changes has a leap day or a new year instead. */
const ZONES: readonly (readonly [zone: string | number, ...moments: string[]])[] = [
  ['Europe/Berlin', '2024-03-31T01:00Z', '2024-10-27T01:00Z'],
  ['America/New_York', '2024-03-10T07:00Z', '2024-11-03T06:00Z'],
  ['America/Santiago', '2024-04-07T03:00Z', '2024-09-08T04:00Z'],
  // When these clocks go forward by half an hour, the search of `cron` 3.1 can loop forever, also without this package.
  ['Australia/Lord_Howe', '2024-04-06T15:00Z'],
  ['Antarctica/Troll', '2024-03-31T01:00Z', '2024-10-27T01:00Z'],
  ['Asia/Kathmandu', '2024-02-29T00:00Z'],
  ['UTC', '2024-02-29T00:00Z', '2025-01-01T00:00Z'],
  ['UTC-3:30', '2025-01-01T00:00Z'],
  [120, '2024-02-29T00:00Z'],
];
const SPECIAL = ['@weekdays', '@yearly', '0 0 29 feb *', '0 0 31 * *', '0 9 * dec SAT,sun', '30 2 * * *', '0 0 * * *'];

/** Returns the random schedules for which our calculation differs from the search of the `cron` in this file. */
export function findDifferences(file: string, seed: number, schedules: number): string[] {
  const Time = (createRequire(import.meta.url)(file) as { CronTime: CronTimeClass }).CronTime;
  const random = new Prng(seed);
  return Array.from({ length: schedules }).flatMap(() => compareSchedule(Time, random));
}

/** Returns the offsets for which the next time of a daily job is not the one at which this `cron` starts it. */
export function findWrongOffsets(file: string, offsets: readonly number[]): number[] {
  const Time = (createRequire(import.meta.url)(file) as { CronTime: CronTimeClass }).CronTime;
  return offsets.filter((offset) => {
    const time = new Time('0 2 * * *', undefined, offset);
    const startsAt = time.sendAt().toMillis();
    return enforceSchedule(time).timeAfter!(startsAt - 1) !== startsAt;
  });
}

function compareSchedule(Time: CronTimeClass, random: Prng): string[] {
  const expression = random.chance(0.2) ? random.pick(SPECIAL) : randomExpression(random);
  const [zone, ...moments] = random.pick(ZONES);
  const create = () => (typeof zone === 'number' ? new Time(expression, undefined, zone) : new Time(expression, zone));
  const [known, unknown] = [create(), Object.assign(create(), { laterOption: true })];
  if (!readFields(known) || readFields(unknown)) return [`${expression} gets the wrong search`];
  const [calculated, searched] = [enforceSchedule(known).timeAfter!, enforceSchedule(unknown).timeAfter!];
  const spreadMs = random.pick([2 * HOUR_MS, DAY_MS, 180 * DAY_MS]);
  const start = Date.parse(random.pick(moments)) + Math.round(random.between(-spreadMs, spreadMs));
  return [start, calculated(start) - 1, calculated(start)].flatMap((time) => {
    const next = calculated(time);
    const results = [searched(time)];
    // Near a change of the clocks, the package corrects the search of `cron`.
    if (keepsOffset(zone, time - DAY_MS, next + DAY_MS)) {
      results.push(known.getNextDateFrom(new Date(time), zone as string).toMillis());
      // Version 2 has no classes, and other numbers for months and weekdays.
      if (known.constructor !== Object) results.push(readStoredSchedule(expression, String(zone))!(time));
    }
    const times = [time, next, ...results].map((each) => new Date(each).toISOString());
    return results.every((each) => each === next) ? [] : `${expression} in ${zone}: ${times.join(', ')}`;
  });
}

function keepsOffset(zone: string | number, from: number, until: number): boolean {
  if (typeof zone === 'number' || zone.startsWith('UTC')) return true;
  const format = new Intl.DateTimeFormat('en-US', { timeZone: zone, timeZoneName: 'longOffset' });
  const offsetAt = (time: number): string => format.formatToParts(time).at(-1)!.value;
  return until - from < 90 * DAY_MS && offsetAt(from) === offsetAt(until);
}

/** Uses only the numbers that each version accepts, and the days that each month has. */
function randomExpression(random: Prng): string {
  const field = (lowest: number, highest: number, chanceOfAll: number): string => {
    const value = (): number => lowest + random.below(highest - lowest + 1);
    const range = [value(), value()].sort((one, other) => one - other).join('-');
    const step = 1 + random.below(7);
    const forms = [
      `${value()}`,
      range,
      `${range}/${step}`,
      `*/${step}`,
      `${value()},${range}`,
      `${lowest}-${highest - 1}`,
    ];
    return random.chance(chanceOfAll) ? '*' : random.pick(forms);
  };
  const time = [field(0, 59, 0.1), field(0, 59, 0.2), field(0, 23, 0.4)].slice(random.below(2));
  return [...time, field(1, 28, 0.6), field(1, 11, 0.7), field(0, 6, 0.6)].join(' ');
}
