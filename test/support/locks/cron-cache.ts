import { CronTime } from 'cron';

/** A result of `cron`, and the times in ms after which it is the next one. */
interface Search {
  readonly next: ReturnType<CronTime['getNextDateFrom']>;
  readonly from: number;
  readonly until: number;
}

/**
 * Lets all jobs of a test file share the results of `cron`. Its search steps through each second, minute, hour and day,
 * which takes a quarter of the time of a test that starts many instances.
 */
export function cacheCronSearches(): void {
  const findNext = Reflect.get(CronTime.prototype, 'getNextDateFrom');
  const searchesBySchedule = new Map<string, Search[]>();
  CronTime.prototype.getNextDateFrom = function (start, givenZone) {
    const zone = givenZone ?? ('zoneName' in start ? start.zoneName : undefined);
    if (typeof zone !== 'string') return findNext.call(this, start, givenZone);
    const schedule = `${String(this.source)} in ${zone}`;
    const searches = searchesBySchedule.get(schedule) ?? [];
    const time = Number(start);
    const known = searches.findLast(({ from, until }) => from <= time && time < until);
    if (known) return known.next;
    const next = findNext.call(this, start, givenZone);
    // Around the end of summer time, `cron` has wrong results for some starts, and the tests must see them.
    searches.push({ next, from: time, until: zone === 'UTC' ? Number(next) : time + 1 });
    searchesBySchedule.set(schedule, searches);
    return next;
  };
}
