import { CRON_UNITS, CronFields, type CronValues } from '../../../jobs/schedule/cron-fields.js';

/*
 * Reads the private fields into which `cron` parses an expression. A `CronTime` does not tell its version. So a version
 * counts as known if it has only the known members and syntax, and its own search agrees with ours on some samples.
 */

interface ParsedTime {
  readonly source: unknown;
  getNextDateFrom(start: Date, timeZone: string): { toMillis(): number };
}

/** `sendAt` is our own patch. */
const MEMBERS = new Set([...CRON_UNITS, 'source', 'realDate', 'timeZone', 'zone', 'utcOffset', 'sendAt']);
const NAMES = /jan|feb|mar|apr|may|jun|jul|aug|sep|oct|nov|dec|sun|mon|tue|wed|thu|fri|sat/gi;
const NUMBERS = /^[\d\s*,/-]+$/;
const PRESET = /^@(yearly|monthly|weekly|daily|hourly|minutely|secondly|weekdays|weekends)$/i;

/** 01:02:03 on the 3rd of February and on its Sundays. In 1970, that month began with a Sunday. */
const SAMPLE: CronValues = { second: [3], minute: [2], hour: [1], dayOfMonth: [3], month: [1], dayOfWeek: [0] };
const SAMPLE_STARTS = ['1970-01-31', '1970-02-02', '1970-02-07'].map((day) => Date.parse(day));

/** The number of January in each version, by its prototype. Undefined for an unknown version. */
const januaries = new WeakMap<object, number | undefined>();

/** Returns undefined if only the search of the scheduler can be trusted. */
export function readFields(cronTime: ParsedTime): CronFields | undefined {
  if (!hasKnownMembers(cronTime) || !hasKnownSyntax(String(cronTime.source))) return undefined;
  const january = findJanuary(Object.getPrototypeOf(cronTime) as object);
  const units = CRON_UNITS.map((unit) => [unit, readValues(Reflect.get(cronTime, unit))] as const);
  if (january === undefined || units.some(([, allowed]) => allowed.length === 0)) return undefined;
  const values = Object.fromEntries<unknown>(units) as CronValues;
  const month = values.month.map((each) => each - january);
  return values.dayOfWeek.includes(7) ? undefined : new CronFields({ ...values, month });
}

/** A subclass or a further member can change the times, for example to skip holidays. */
function hasKnownMembers(cronTime: ParsedTime): boolean {
  let prototypes = 0;
  for (let each = Reflect.getPrototypeOf(cronTime); each; each = Reflect.getPrototypeOf(each)) prototypes++;
  // These are the prototypes of `CronTime` and of `Object`.
  return prototypes === 2 && Object.keys(cronTime).every((name) => MEMBERS.has(name));
}

function hasKnownSyntax(expression: string): boolean {
  return PRESET.test(expression) || NUMBERS.test(expression.replace(NAMES, '0'));
}

/** A field looks like `{ 0: true, 30: true }`. Returns nothing for any other form. */
function readValues(field: unknown): number[] {
  const entries = Object.entries(field ?? {});
  const isKnown = entries.every(([value, isAllowed]) => /^\d+$/.test(value) && isAllowed === true);
  return isKnown ? entries.map(([value]) => Number(value)) : [];
}

/** Version 2 counts the months from 0. */
function findJanuary(prototype: object): number | undefined {
  return januaries.getOrInsertComputed(prototype, () => [1, 0].find((each) => agreesOnSample(prototype, each)));
}

function agreesOnSample(prototype: object, january: number): boolean {
  const values: CronValues = { ...SAMPLE, month: SAMPLE.month.map((month) => month + january) };
  const source = CRON_UNITS.map((unit) => values[unit].join()).join(' ');
  const fields = Object.fromEntries(CRON_UNITS.map((unit) => [unit, { [values[unit][0]!]: true }]));
  const ours = new CronFields(SAMPLE);
  try {
    // The prototype of version 2 has no constructor.
    const theirs = Object.assign(Object.create(prototype) as ParsedTime, { source }, fields);
    return SAMPLE_STARTS.every(
      (start) => theirs.getNextDateFrom(new Date(start), 'UTC').toMillis() === ours.findTimeAfter(start),
    );
  } catch {
    return false;
  }
}
