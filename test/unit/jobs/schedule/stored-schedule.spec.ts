import { describe, expect, it } from '@jest/globals';
import { CronExpression } from '@nestjs/schedule';
import { CronTime } from 'cron';
import { readStoredSchedule } from '../../../../lib/jobs/schedule/stored-schedule.js';
import { enforceSchedule } from '../../../../lib/nest/schedule/internals/cron-job.js';

const ZONE = 'Europe/Berlin';

describe('A stored schedule', () => {
  it("has the scheduler's times for each expression of Nest, also when the clocks go back", () => {
    for (const text of [...Object.values(CronExpression), '@weekends', '5/20 9 * Nov mon-7']) {
      const starts = ['00:10', '00:59:59', '01:10'].map((time) => Date.parse(`2024-10-27T${time}Z`));
      const expected = starts.map(enforceSchedule(new CronTime(text, ZONE)).timeAfter!);
      expect([text, starts.map(readStoredSchedule(text, ZONE)!)]).toEqual([text, expected]);
    }
  });

  it('leaves out a time of day that does not exist', () => {
    expect(readStoredSchedule('30 2 * * *', ZONE)!(Date.parse('2024-03-31'))).toBe(Date.parse('2024-04-01T00:30Z'));
  });

  it.each(['', 'daily', '*/0 * * * *', '0-99999999999 * * * *', '0 0 L * *', '0 0 30 2 *', '* * * * * * *'])(
    'is unknown with the text "%s"',
    (text) => expect(readStoredSchedule(text, ZONE)).toBeUndefined(),
  );

  it('is unknown in an unknown zone', () => expect(readStoredSchedule('@daily', 'local')).toBeUndefined());

  it('has no time at the limit of dates', () => expect(readStoredSchedule('@yearly', ZONE)!(8.64e15)).toBe(Infinity));
});
