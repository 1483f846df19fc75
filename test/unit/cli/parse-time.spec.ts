import { describe, expect, it } from '@jest/globals';
import { parseTime } from '../../../lib/cli/parse-time.js';

describe('parseTime', () => {
  it.each([
    ['ISO 8601', '2027-01-01T03:00Z'],
    ['a warning', '2027-01-01 03:00:00 UTC'],
    ['a list with Windows line ends', '2027-01-01T03:00:00.000Z\r'],
    ['psql', ' 2027-01-01 03:00:00+00'],
    ['psql in India', '2027-01-01 08:30:00+05:30'],
    ['psql in New York', '2026-12-31 22:00:00-05'],
    ['date', 'Fri Jan  1 03:00:00 UTC 2027'],
    ['date in the morning', 'Fri Jan  1 03:00:00 AM UTC 2027'],
    ['date at midnight', 'Fri Jan  1 12:00:00 AM -03 2027'],
    ['date at noon', 'Fri 01 Jan 2027 12:00:00 PM +09'],
    ['date in the evening', 'Thu Dec 31 11:00:00 PM -04 2026'],
    ['date -R', 'Thu, 31 Dec 2026 23:30:00 -0330'],
    ['date -Ins', '2027-01-01T03:00:00,000000000+00:00'],
    ['date +%FT%T%z', '2027-01-01T04:00:00+0100'],
    ["date '+%F %T %z'", '2027-01-01 04:00:00 +0100'],
    ['Python', '2027-01-01T03:00:00.000000+00:00'],
  ])('reads the time of %s', (_, text) => {
    expect(parseTime(text)).toEqual(new Date('2027-01-01T03:00Z'));
  });

  it('reads a fraction down to the millisecond', () => {
    expect(parseTime('2027-01-01 03:00:00.5+00')?.getUTCMilliseconds()).toBe(500);
    expect(parseTime('2027-01-01 03:00:00.123999+00')?.getUTCMilliseconds()).toBe(123);
  });

  it.each([
    '',
    '2027-01-01',
    '2027-01-01 03:00:00',
    '2027-02-30T03:00Z',
    '2027-13-01T03:00Z',
    '2027-01-01T25:00Z',
    '2027-01-01T03:00+25',
    'Fri Jan  1 03:00:00 IST 2027',
    'Fri Jan  1 13:00:00 AM UTC 2027',
  ])('refuses "%s"', (text) => {
    expect(parseTime(text)).toBeUndefined();
  });
});
