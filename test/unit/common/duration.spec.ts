import { describe, expect, it, jest } from '@jest/globals';
import { LONGEST_MS, toMs, type Duration } from '../../../lib/common/duration.js';
import { LockOptionsError } from '../../../lib/common/errors.js';

describe('toMs', () => {
  it.each<[Duration, number]>([
    [30, 30_000],
    [0.5, 500],
    [1.1, 1100],
    [0, 0],
    ['500ms', 500],
    ['5s', 5000],
    ['5 s', 5000],
    ['1.5s', 1500],
    ['.5s', 500],
    ['10m', 600_000],
    ['2h', 7_200_000],
    ['30d', 2_592_000_000],
    ['1 minute', 60_000],
  ])('reads %o as %d ms', (value, ms) => {
    expect(toMs('ttl', value)).toBe(ms);
  });

  it('refuses milliseconds with a point that may separate thousands', () => {
    expect(() => toMs('ttl', '30.000ms')).toThrow("Write '30000ms' or '30ms'");
    expect(() => toMs('ttl', '1.500 milliseconds')).toThrow("Write '1500ms' or '2ms'");
    expect(['0.500ms', '30.5ms', '1234.567ms', '1.234s'].map((text) => toMs('ttl', text))).toEqual([1, 31, 1235, 1234]);
  });

  it('accepts computed milliseconds that happen to have three decimals', () => {
    expect(toMs('wait', `${100 * 1.5 ** 5}ms`)).toBe(760);
  });

  it('rounds up to whole ms, so that a positive duration never becomes 0', () => {
    expect(toMs('wait', 0.0001)).toBe(1);
    expect(toMs('wait', '0.2ms')).toBe(1);
  });

  it.each([
    [Number.NaN],
    [Number.POSITIVE_INFINITY],
    [Number.NEGATIVE_INFINITY],
    [-1],
    ['-5s'],
    ['30'],
    [''],
    [' '],
    ['s'],
    ['five seconds'],
    ['5 parsecs'],
    ['5s5s'],
    ['1e3s'],
    ['Infinity s'],
    ['5s'.padStart(200)],
    [null],
    [true],
    [{}],
    [[5]],
    [5n],
    [new Date()],
  ])('refuses %o', (value) => {
    expect(() => toMs('ttl', value as Duration)).toThrow(LockOptionsError);
  });

  it('accepts the shortest and the longest duration, and refuses others beyond them', () => {
    expect(toMs('ttl', '10ms', 10)).toBe(10);
    expect(() => toMs('ttl', '9ms', 10)).toThrow(LockOptionsError);
    expect(toMs('ttl', `${LONGEST_MS}ms`)).toBe(LONGEST_MS);
    expect(() => toMs('ttl', `${LONGEST_MS + 1}ms`)).toThrow(LockOptionsError);
    expect(() => toMs('ttl', Number.POSITIVE_INFINITY)).toThrow(/from 0 ms to 366 days/);
  });

  it.each([
    [1000, "1000 seconds are 17 minutes. Write '1s' if you mean 1000 milliseconds, or '1000s' if you mean seconds."],
    [5000, "5000 seconds are 83 minutes. Write '5s' if you mean 5000 milliseconds, or '5000s' if you mean seconds."],
    [
      1500,
      "1500 seconds are 25 minutes. Write '1500ms' if you mean 1500 milliseconds, or '1500s' if you mean seconds.",
    ],
    [
      30_000,
      "30000 seconds are 8.3 hours. Write '30s' if you mean 30000 milliseconds, or '30000s' if you mean seconds.",
    ],
  ])('reads %d as seconds, and warns once with both ways to write it', (value, message) => {
    using warn = jest.spyOn(process, 'emitWarning').mockReturnValue();
    const option = `option${value}`;
    expect([toMs(option, value), toMs(option, value)]).toEqual([value * 1000, value * 1000]);
    expect(warn.mock.calls).toEqual([
      [`The ${option} ${value} has no unit: a number is in seconds, and ${message}`, 'LockOptionsWarning'],
    ]);
    for (const [, text] of message.matchAll(/'(.*?)'/g)) expect([value, value * 1000]).toContain(toMs('ttl', text!));
  });

  it('refuses a number above 366 days, and says how to write milliseconds', () => {
    expect(() => toMs('ttl', 86_400_000)).toThrow("1000 days. Write '86400s' if you mean 86400000 milliseconds.");
  });

  it('accepts the same numbers with a unit, and smaller ones without', () => {
    expect([toMs('ttl', '5000s'), toMs('ttl', '5000ms'), toMs('ttl', 999)]).toEqual([5_000_000, 5000, 999_000]);
  });

  it('names the option, the value and the accepted format', () => {
    expect(() => toMs('minHold', '5x')).toThrow(/minHold "5x".*seconds as a number.*'500ms'/);
    expect(() => toMs('minHold', '30')).toThrow(
      `Invalid minHold "30": text needs a unit. Write '30s' for seconds, or '30ms' for milliseconds.`,
    );
  });
});

it('warns once for each option, also if its numbers differ', () => {
  using warn = jest.spyOn(process, 'emitWarning').mockReturnValue();
  expect([toMs('old option', 3600), toMs('old option', 86_400)]).toEqual([3_600_000, 86_400_000]);
  expect(warn.mock.calls).toEqual([[expect.stringContaining("'3600s' if you mean seconds"), 'LockOptionsWarning']]);
});

it.each(['1M', ' 1 M '])('refuses %j, which can mean a month', (text) => {
  expect(() => toMs('rememberFor', text)).toThrow("Write '1m' for minutes, or '30d' for months.");
  expect(['1m', '1MIN', '1MS'].map((each) => toMs('rememberFor', each))).toEqual([60_000, 60_000, 1]);
});
