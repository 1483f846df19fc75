import { describe, expect, it } from '@jest/globals';
import { formatCompactDuration, formatDuration, formatSpacedDuration } from '../../../lib/common/format-duration.js';

describe('The formats of a duration', () => {
  it.each([
    [0, '0 ms', '0ms', '0 ms'],
    [850.4, '851 ms', '851ms', '850 ms'],
    [1000, '1 s', '1s', '1 s'],
    [59_999, '60 s', '59s', '59 s'],
    [60_000, '60 s', '1m', '1 m'],
    [250_000, '5 min', '4m10s', '4 m 10 s'],
    [3_605_000, '61 min', '1h', '1 h'],
    [11_520_000, '192 min', '3h12m', '3 h 12 m'],
    [450_000_000, '7500 min', '5d5h', '5 d 5 h'],
  ])('show %d ms as %s in messages, %s in the command line and %s in the dashboard', (ms, ...texts) => {
    expect([formatDuration(ms), formatCompactDuration(ms), formatSpacedDuration(ms)]).toEqual(texts);
  });

  it('show no negative duration in the dashboard, whose clock can differ from that of the server', () => {
    expect(formatSpacedDuration(-5)).toBe('0 ms');
  });
});
