import { describe, expect, it, jest } from '@jest/globals';
import { CronTime } from 'cron';
import { enforceSchedule } from '../../../../lib/nest/schedule/internals/cron-job.js';
import { readFields } from '../../../../lib/nest/schedule/internals/parsed-fields.js';

const FRIDAY = Date.parse('2024-03-01T00:00Z');
const HOUR_MS = 3_600_000;
const daily = () => new CronTime('0 9 * * *', 'UTC');

class DelayedTime extends CronTime {
  override getNextDateFrom(...args: Parameters<CronTime['getNextDateFrom']>) {
    return super.getNextDateFrom(...args).plus(HOUR_MS);
  }
}
const getNextDateFrom = Reflect.get(DelayedTime.prototype, 'getNextDateFrom');

/** Has the members of the installed version, but gives them another meaning. */
function ofLaterVersion(): CronTime {
  const prototype = Object.defineProperties({}, Object.getOwnPropertyDescriptors(CronTime.prototype));
  return Object.setPrototypeOf(daily(), Object.assign(prototype, { getNextDateFrom }));
}

describe('The scheduled times of a job', () => {
  it.each(['UTC', 'UTC+2', 'Europe/Berlin'])('need no search of the scheduler in %s', (zone) => {
    const cronTime = new CronTime('0 9 * * *', zone);
    const expected = cronTime.getNextDateFrom(new Date(FRIDAY), zone).toMillis();
    const { timeAfter } = enforceSchedule(cronTime);
    const search = jest.spyOn(cronTime, 'getNextDateFrom');
    expect([timeAfter!(FRIDAY), search.mock.calls]).toEqual([expected, []]);
  });

  it.each([
    ['a subclass', () => new DelayedTime('0 9 * * *', 'UTC')],
    ['a replaced method', () => Object.assign(daily(), { getNextDateFrom })],
    ['a later version', ofLaterVersion],
  ])('come from the search of %s', (_, create) => {
    expect(enforceSchedule(create()).timeAfter!(FRIDAY)).toBe(FRIDAY + 10 * HOUR_MS);
  });

  it.each([{ source: '0 9 L * *' }, { hour: new Set([9]) }, { hour: [9] }, { dayOfWeek: { 7: true } }, { year: {} }])(
    'are not calculated from the unknown members %p',
    (members) => expect(readFields(Object.assign(daily(), members))).toBeUndefined(),
  );

  it.each(['0-58 * * * * *', '* 0-58 * * * *', '* * 0-22 * * *', '* * * 1-30 * *', '* * * * 1-11 *', '* * * * * 0-5'])(
    'change if a field loses its highest value, as in %s',
    (text) => {
      for (const members of [{}, { laterOption: true }]) {
        const { read } = enforceSchedule(Object.assign(new CronTime(text, 'UTC'), members));
        expect([read!('* * * * * *', 'UTC')?.hasSameTimes, read!(text, 'Etc/UTC')?.hasSameTimes]).toEqual([
          false,
          true,
        ]);
      }
    },
  );

  it('stay the same with another spelling', () => {
    expect(enforceSchedule(daily()).read!('0 0 9 1-31 * 1-7', 'UTC')?.hasSameTimes).toBe(true);
  });
});
