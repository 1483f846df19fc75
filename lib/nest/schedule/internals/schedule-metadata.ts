// The names of these constants are those of Nest's source code. The package is optional, so it isn't imported.
export const SCHEDULE_CRON_OPTIONS = 'SCHEDULE_CRON_OPTIONS';
export const SCHEDULE_INTERVAL_OPTIONS = 'SCHEDULE_INTERVAL_OPTIONS';
const SCHEDULE_TIMEOUT_OPTIONS = 'SCHEDULE_TIMEOUT_OPTIONS';
export const SCHEDULER_NAME = 'SCHEDULER_NAME';

/** Whether the method has `@Cron` or `@Interval`, and no `@Timeout`, which could have replaced them. */
export function isRecurring(handler: object): boolean {
  const has = (key: string): boolean => Reflect.hasMetadata(key, handler);
  return (has(SCHEDULE_CRON_OPTIONS) || has(SCHEDULE_INTERVAL_OPTIONS)) && !has(SCHEDULE_TIMEOUT_OPTIONS);
}

export function cronOptionsOf(
  handler: object,
): { cronTime: string | Date; timeZone?: string; utcOffset?: number } | undefined {
  return Reflect.getMetadata(SCHEDULE_CRON_OPTIONS, handler);
}

export function schedulerNameOf(handler: object): string | undefined {
  return Reflect.getMetadata(SCHEDULER_NAME, handler);
}

export function intervalOf(handler: object): number | undefined {
  return Reflect.getMetadata(SCHEDULE_INTERVAL_OPTIONS, handler)?.timeout;
}

/** Whether the options of `@Cron` or `@Interval` lack the member that has the schedule. */
export function hasUnknownScheduleMetadata(handler: object): boolean {
  const lacks = (key: string, member: string): boolean =>
    Reflect.hasMetadata(key, handler) && !(member in Object(Reflect.getMetadata(key, handler)));
  return lacks(SCHEDULE_CRON_OPTIONS, 'cronTime') || lacks(SCHEDULE_INTERVAL_OPTIONS, 'timeout');
}
