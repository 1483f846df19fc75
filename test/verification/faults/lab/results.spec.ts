import { describe, expect, it } from '@jest/globals';
import { figuresOf } from './page.js';
import { readResults, withRepeat } from './results.js';

describe('A repeated column of the fault lab', () => {
  it('has its own results, run and version, and leaves the other columns alone', () => {
    const saved = { ...readResults(), repeats: {} };
    const run = { ...saved.run, version: '2.0.0' };
    const results = saved.results
      .filter(({ adapter }) => adapter === 'ours-pg')
      .map((result) => ({ ...result, findings: { ...result.findings, crashes: 7 } }));
    const repeated = withRepeat(saved, { ...saved, run, results });
    expect(repeated.run).toEqual(saved.run);
    expect(repeated.repeats).toEqual({ 'ours-pg': run });
    expect(figuresOf(repeated).match(/7 crashes/g)).toHaveLength(results.length);
  });
});
