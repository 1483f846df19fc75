import { describe, expect, it } from '@jest/globals';
import { describeStandbyRisk } from '../../../../../lib/stores/postgres/session/standby-settings.js';

describe('The settings for synchronous standbys', () => {
  it.each([
    ['ANY 1 (a, b)', ['a', 'b'], '1 of 2'],
    ['any 1(a,b)', [], '1 of 2'],
    ['FIRST 2 (a, b, c)', ['a'], '2 of 3'],
    ['a, b', ['a', 'b'], '1 of 2'],
    ['1 ("a, b", c)', [], '1 of 2'],
    ['*', ['a', 'b'], '1 of 2'],
    ['ANY 1 ("*")', ['a', 'b', 'c'], '1 of 3'],
    ['A', ['a', 'A'], '1 of 2'],
  ])('cause a warning for %s with the standbys %j', (names, connected, share) => {
    expect(describeStandbyRisk({ names, connected, level: 'on' })).toContain(`needs only ${share} standbys`);
  });

  it.each([
    ['a', ['a', 'reports']],
    ['"a, b"', ['a, b']],
    ['*', ['a']],
    ['ANY 2 (a, b)', ['a', 'b']],
    ['2 (*)', ['a', 'b']],
  ])('cause none for %s with the standbys %j', (names, connected) => {
    expect(describeStandbyRisk({ names, connected, level: 'remote_write' })).toBeUndefined();
  });

  it.each(['off', 'local'])('cause a warning if synchronous_commit is %s', (level) => {
    expect(describeStandbyRisk({ names: 'a', connected: ['a'], level })).toContain(`synchronous_commit is ${level}`);
  });
});
