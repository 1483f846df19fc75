import { describe, expect, it } from '@jest/globals';
import { problemOf } from '../../../../lib/dashboard/page/job-problem.js';
import type { JobRow } from '../../../../lib/dashboard/protocol.js';

const JOB: JobRow = { name: 'Export.run', schedule: '0 * * * *', runs: [], missed: [] };
const skipped = { scheduledAt: 1, result: 'skipped', reason: '' };
const paused = { by: 'admin', since: 1 };

describe('The problem of a job', () => {
  it.each<[string, string | undefined, Partial<JobRow>]>([
    ['a skipped time', 'skipped', { incomplete: skipped }],
    ['a skipped time that needs nobody', undefined, { incomplete: { ...skipped, harmless: true } }],
    ['a pause', undefined, { incomplete: skipped, paused }],
    ['no success for long', 'overdue', { incomplete: skipped, overdue: 'no success' }],
    [
      'a hanging run that causes other problems',
      'hanging',
      { incomplete: skipped, overdue: 'no success', hanging: '20h' },
    ],
    ['a hanging run during a pause', 'hanging', { paused, hanging: '20h' }],
  ])('with %s is %s', (_, problem, details) => {
    expect(problemOf({ ...JOB, ...details })).toBe(problem);
  });
});
