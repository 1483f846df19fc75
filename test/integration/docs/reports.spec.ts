import { describe, expect, it } from '@jest/globals';
import { describeMeasurements, type Measurement } from '../../../bench/measurement.js';

describe('The origin of the figures in a report', () => {
  const first: Measurement = {
    date: '2030-01-01',
    command: 'first',
    version: '1.0.0',
    machine: 'two cores',
    load: 0.2,
  };

  it('names the version and the machine once for several commands', () => {
    expect(describeMeasurements([first, { ...first, date: '2030-01-02', command: 'second', load: 1 }])).toBe(
      'Measured on 2030-01-01 and 2030-01-02 with nestjs-fenced-lock 1.0.0, two cores. The load at the start was at most 1.0.',
    );
  });

  it.each([{ version: '2.0.0' }, { machine: 'four cores' }])('lists a command with %o separately', (difference) => {
    const lines = describeMeasurements([first, { ...first, command: 'second', ...difference }]).split('\n');
    expect(lines).toEqual([
      expect.stringMatching(/`first`.*1\.0\.0, two cores/),
      expect.stringMatching(`second.*${Object.values(difference)[0]}`),
    ]);
  });
});
