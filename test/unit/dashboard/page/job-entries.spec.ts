import { describe, expect, it } from '@jest/globals';
import { describeEntry, entriesOf } from '../../../../lib/dashboard/page/job-entries.js';
import type { JobRow, JobRunRow } from '../../../../lib/dashboard/protocol.js';

const hour = (number: number) => Date.UTC(2030, 0, 1, number);
const JOB: JobRow = { name: 'Billing.bill', schedule: '0 * * * *', runs: [], missed: [] };
const MISSED = { result: 'missed', scheduledAt: hour(4), until: hour(6) } as const;
const startedAt = (start: number): JobRunRow => ({ result: 'done', pod: 'a', pid: 1, startedAt: hour(start) });
const run = (time: number, start: number): JobRunRow => ({ ...startedAt(start), scheduledAt: hour(time) });

describe('The history of a job', () => {
  it('has both runs for one time next to each other, however late the second one has started', () => {
    const entries = entriesOf({ ...JOB, runs: [run(3, 7), run(6, 6), run(3, 3)], missed: [MISSED] });
    expect(entries).toEqual([run(6, 6), MISSED, run(3, 7), run(3, 3)]);
  });

  it('sorts the runs of an interval by their starts', () => {
    expect(entriesOf({ ...JOB, runs: [startedAt(1), startedAt(2)] })).toEqual([startedAt(2), startedAt(1)]);
  });

  it('does not include the time that has ended a gap', () => {
    expect(describeEntry(MISSED)).toBe('missed until just before 2030-01-01 06:00:00 UTC');
  });
});
