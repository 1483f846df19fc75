const MONTHS = ['Jan', 'Feb', 'Mar', 'Apr', 'May', 'Jun', 'Jul', 'Aug', 'Sep', 'Oct', 'Nov', 'Dec'];

const CLOCK = String.raw`(?<hour>\d\d):(?<minute>\d\d)(?::(?<second>\d\d)(?:[.,](?<fraction>\d+))?)?`;
/** Other names of zones are ambiguous: IST is used in India, Ireland and Israel. */
const ZONE = String.raw`(?:Z|UTC|GMT|(?<zoneHours>[+-]\d\d)(?::?(?<zoneMinutes>\d\d))?)`;
const WEEKDAY = '(?:Mon|Tue|Wed|Thu|Fri|Sat|Sun)';
const MONTH_NAME = `(?<monthName>${MONTHS.join('|')})`;
const CLOCK_OF_DATE = `${CLOCK}(?: (?<half>AM|PM))? ${ZONE}`;

const FORMATS = [
  // ISO 8601, the warnings of this package, psql and Python: 2027-01-01 03:00:00+00
  String.raw`(?<year>\d{4})-(?<month>\d\d)-(?<day>\d\d)[T ]${CLOCK} ?${ZONE}`,
  // `date`: Fri Jan  1 03:00:00 UTC 2027
  String.raw`${WEEKDAY} ${MONTH_NAME} +(?<day>\d\d?) ${CLOCK_OF_DATE} (?<year>\d{4})`,
  // `date -R`, and `date` in some locales: Fri, 01 Jan 2027 03:00:00 +0000
  String.raw`${WEEKDAY},? +(?<day>\d\d?) ${MONTH_NAME} (?<year>\d{4}) ${CLOCK_OF_DATE}`,
].map((format) => new RegExp(`^${format}$`));

/** Returns undefined for an invalid time. It needs a zone, because it would otherwise depend on the operator's machine. */
export function parseTime(text: string): Date | undefined {
  const fields = FORMATS.map((format) => format.exec(text.trim())?.groups).find(Boolean);
  if (!fields) return undefined;
  const { year, monthName, day, half, minute, second = '00', fraction = '0' } = fields;
  const { month = MONTHS.indexOf(monthName!) + 1, zoneHours = '+00', zoneMinutes = '00' } = fields;
  const hour = Number(fields['hour']);
  if (half && (hour < 1 || hour > 12)) return undefined;
  const hourOfDay = half ? (hour % 12) + (half === 'PM' ? 12 : 0) : hour;
  const date = `${year}-${twoDigits(month)}-${twoDigits(day!)}`;
  const milliseconds = fraction.padEnd(3, '0').slice(0, 3);
  const time = new Date(
    `${date}T${twoDigits(hourOfDay)}:${minute}:${second}.${milliseconds}${zoneHours}:${zoneMinutes}`,
  );
  // `Date` turns February 30 into a day in March.
  return !Number.isNaN(time.getTime()) && new Date(date).toISOString().startsWith(date) ? time : undefined;
}

function twoDigits(value: string | number): string {
  return String(value).padStart(2, '0');
}
