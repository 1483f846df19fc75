export const CRON_UNITS = ['second', 'minute', 'hour', 'dayOfMonth', 'month', 'dayOfWeek'] as const;

/** The values that a cron expression allows, in rising order. January and Sunday are 0. */
export type CronValues = Readonly<Record<(typeof CRON_UNITS)[number], readonly number[]>>;

const [MINUTE_S, HOUR_S, DAY_S] = [60, 3600, 86_400];
const DAY_MS = 1000 * DAY_S;
/** Two leap days can be eight years apart. */
const LONGEST_PERIOD_DAYS = 8 * 366;

/** Calculates the times of a cron expression in UTC. The scheduler steps through each second, which is far slower. */
export class CronFields {
  constructor(readonly values: CronValues) {}

  /** Returns the first time after `time`. Undefined if the expression has none, such as for February 30. */
  findTimeAfter(time: number): number | undefined {
    const { second, minute, hour } = this.values;
    const earliest = Math.floor(time / 1000) + 1;
    // Each step takes the first day, hour or minute whose last time is not too early.
    const lastOfMinute = second.at(-1)!;
    const lastOfHour = minute.at(-1)! * MINUTE_S + lastOfMinute;
    const lastOfDay = hour.at(-1)! * HOUR_S + lastOfHour;
    const day = this.#findDayFrom(Math.ceil((earliest - lastOfDay) / DAY_S));
    if (day === undefined) return undefined;
    const startOfHour = firstStart(day * DAY_S, hour, HOUR_S, earliest - lastOfHour);
    const startOfMinute = firstStart(startOfHour, minute, MINUTE_S, earliest - lastOfMinute);
    return 1000 * firstStart(startOfMinute, second, 1, earliest);
  }

  /** Takes and returns days since 1970. */
  #findDayFrom(firstDay: number): number | undefined {
    const { month, dayOfMonth, dayOfWeek } = this.values;
    if (month.length === 12 && dayOfMonth.length === 31 && dayOfWeek.length === 7) return firstDay;
    for (let day = firstDay; day <= firstDay + LONGEST_PERIOD_DAYS;) {
      const date = new Date(day * DAY_MS);
      if (!month.includes(date.getUTCMonth())) day = date.setUTCMonth(date.getUTCMonth() + 1, 1) / DAY_MS;
      else if (this.#hasDay(date)) return day;
      else day++;
    }
    return undefined;
  }

  /** If an expression limits both the days of the month and those of the week, one match is enough. */
  #hasDay(date: Date): boolean {
    const { dayOfMonth, dayOfWeek } = this.values;
    const hasDate = dayOfMonth.includes(date.getUTCDate());
    const hasWeekday = dayOfWeek.includes(date.getUTCDay());
    return dayOfMonth.length < 31 && dayOfWeek.length < 7 ? hasDate || hasWeekday : hasDate && hasWeekday;
  }
}

/** Returns the start of the first allowed unit after `origin` that does not start before `earliest`, all in seconds. */
function firstStart(origin: number, allowed: readonly number[], unit: number, earliest: number): number {
  return origin + unit * allowed.find((value) => origin + unit * value >= earliest)!;
}
