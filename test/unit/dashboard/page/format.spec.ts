import { describe, expect, it } from '@jest/globals';
import * as format from '../../../../lib/dashboard/page/format.js';

describe('The texts of the page', () => {
  it('format a time relative to the present', () => {
    expect([format.formatDistance(65_000, 5000), format.formatDistance(5000, 65_000)]).toEqual(['in 1 m', '1 m ago']);
  });

  it('call a run late only if it had not started when the jobs were read', () => {
    const texts = [undefined, 65_000, 53_000, 40_000].map((nextAt) => format.formatNextRun(nextAt, 60_000, 48_000));
    expect(texts).toEqual(['no next run', 'next run in 5 s', 'due now', 'was due 20 s ago']);
  });

  it('name a time zone, also if it is an offset in minutes', () => {
    const zones = ['Europe/Berlin', 'UTC', '330', '-480'].map(format.formatZone);
    expect(zones).toEqual(['Europe/Berlin', 'UTC', 'UTC+05:30', 'UTC-08:00']);
  });

  it('name a process by its host name and process id, if they are known', () => {
    const processes = [{ pod: 'p', pid: 1 }, { pod: 'p' }, {}];
    expect(processes.map(format.formatProcess)).toEqual(['p (1)', 'p', 'unknown']);
  });

  it('say how and why a hold ended', () => {
    expect(format.formatEnd({ end: 'expired' })).toBe('expired: not renewed in time');
    expect(format.formatEnd({ end: 'lost', reason: 'taken' })).toBe('lost: released by force or deleted in the store');
    expect(format.formatEnd({ end: 'forced', reason: 'taken' })).toBe('released by force');
  });

  it('say why a lock was lost, without calling it lost again', () => {
    expect(format.formatLossReason({ end: 'expired' })).toBe('not renewed in time');
    expect(format.formatLossReason({ end: 'lost', reason: 'max-hold' })).toBe('held for longer than maxHold');
    expect(format.formatLossReason({ end: 'lost' })).toBe('the reason is unknown');
  });

  it('format times in UTC, and say so', () => {
    const time = Date.UTC(2026, 0, 2, 3, 4, 5);
    expect([format.formatTime(time), format.formatDateTime(time)]).toEqual(['03:04:05 UTC', '2026-01-02 03:04:05 UTC']);
    expect(format.formatDateTime(9e15)).toBe('unknown');
  });

  it('use singular and plural', () => {
    expect([format.formatCount(1, 'lock'), format.formatCount(10_000, 'lock')]).toEqual(['1 lock', '10,000 locks']);
    expect(format.formatCount(2, 'process', 'processes')).toBe('2 processes');
  });
});
