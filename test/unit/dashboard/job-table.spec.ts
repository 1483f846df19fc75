import { describe, expect, it } from '@jest/globals';
import { JobTable } from '../../../lib/dashboard/job-table.js';
import { applyUpdate, INITIAL_STATE } from '../../../lib/dashboard/page/dashboard-state.js';
import type { JobRow } from '../../../lib/dashboard/protocol.js';

const row = (name: string, nextAt = 0): JobRow => ({ name, schedule: '* * * * *', nextAt, runs: [], missed: [] });
const EMPTY = { now: 0, changed: [], removed: [], truncated: false, readAt: 0, pastHolds: [] };

describe('JobTable', () => {
  it('returns only the jobs that have changed, from which the page gets the whole list', () => {
    const table = new JobTable();
    table.update([row('b'), row('c'), row('d')]);
    const state = applyUpdate(INITIAL_STATE, { ...EMPTY, ...table.changesSince(0, true) }, 0);
    const latest = [row('a'), row('b'), row('c', 1)];
    expect([[row('b'), row('c', 1)], latest, latest].map((jobs) => table.update(jobs))).toEqual([true, true, false]);
    const changes = table.changesSince(1, true);
    expect(changes).toEqual({ changedJobs: [row('c', 1), row('a')], removedJobs: ['d'] });
    expect(applyUpdate(state, { ...EMPTY, ...changes }, 0).jobs).toEqual(latest);
    expect(table.changesSince(table.version, true)).toEqual({});
  });

  it('sends its first list also if that is empty, because the page can have the jobs of an earlier process', () => {
    const table = new JobTable();
    expect([table.update([]), table.update([]), table.changesSince(0, true)]).toEqual([true, false, { jobs: [] }]);
  });

  it('returns all jobs to a viewer that is far behind, or that has not asked for changes', () => {
    const table = new JobTable();
    for (let nextAt = 1; nextAt <= 20; nextAt++) table.update([row('a'), row('b', nextAt)]);
    const all = { jobs: [row('a'), row('b', 20)] };
    expect([table.changesSince(1, true), table.changesSince(19, false)]).toEqual([all, all]);
  });
});
