import { describe, expect, it } from '@jest/globals';
import { figuresOf } from './page.js';
import { readResults, withRepeat } from './results.js';

describe('A repeated column of the fault lab', () => {
  it('has its own results, run and version, and leaves the other columns alone', () => {
    const saved = { ...readResults(), run: 'first run', version: '1.0.0', repeats: {} };
    const results = saved.results
      .filter(({ adapter }) => adapter === 'ours-pg')
      .map((result) => ({ ...result, findings: { ...result.findings, crashes: 7 } }));
    const page = figuresOf(withRepeat(saved, { ...saved, run: 'second run', version: '2.0.0', results }));
    expect(page).toContain('first run.\n\nsecond run.');
    expect(page).toMatch(/1\.0\.0<br>`ours-1` \| [^|]*2\.0\.0<br>`ours-pg`/);
    expect(page.match(/7 crashes/g)).toHaveLength(results.length);
  });
});
