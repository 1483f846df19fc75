import { expect, it } from '@jest/globals';
import { ChildProcess } from '../../support/processes/child-process.js';
import type { TimeZonesResult } from './time-zones.js';

const TIMEOUT_MS = 600_000;

// The calculation has its own process, because it is much slower in the sandbox of the test runner.
it(
  'A cron job runs once for each scheduled time of a year, in all time zones',
  async () => {
    const child = await ChildProcess.start('test/verification/schedule/time-zones.ts');
    const result = await child.next<TimeZonesResult>(undefined, TIMEOUT_MS).finally(() => child.kill());
    expect(result).toMatchObject({ differences: [], zones: Intl.supportedValuesOf('timeZone').length });
    expect(result.clocks).toBeGreaterThan(40);
    // Five of the expressions are daily.
    expect(result.comparedRuns).toBeGreaterThan(result.clocks * 5 * 365);
  },
  TIMEOUT_MS,
);
