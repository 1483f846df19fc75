import { describe, expect, it } from '@jest/globals';
import { Cron } from '@nestjs/schedule';
import { WithLock } from 'nestjs-fenced-lock';
import { toJobRow } from '../../../lib/dashboard/job-row.js';
import { DUE, jobClass, pass, setUpApplications, sleep, UTC } from '../../support/locks/job-application.js';

const MINUTE_MS = 60_000;
const world = setUpApplications();
const readRow = async () => toJobRow((await world.operator.jobs())[0]!, '');

describe('The row of a job with a long run', () => {
  it('has the skipped times while the run lasts, and after its end', async () => {
    const decorators = [Cron('*/10 * * * *', UTC), WithLock('export', { ttl: '5m' })];
    await world.start(jobClass('Export.run', decorators, () => sleep(25 * MINUTE_MS)));
    const skipped = { result: 'skipped', scheduledAt: Number(DUE) + 10 * MINUTE_MS };
    await pass(9 * MINUTE_MS);
    expect((await readRow()).missed).toEqual([]);
    await pass(13 * MINUTE_MS);
    expect(await readRow()).toMatchObject({ runs: [{ result: 'running' }], missed: [skipped] });
    await pass(5 * MINUTE_MS);
    expect(await readRow()).toMatchObject({ runs: [{ result: 'done' }], missed: [skipped] });
  });
});
