import { describe, expect, it } from '@jest/globals';
import { Cron } from '@nestjs/schedule';
import { WithLock } from 'nestjs-fenced-lock';
import { jobClass, pass, setUpApplications, UTC } from '../../../support/locks/job-application.js';

const world = setUpApplications();
const MINUTE_MS = 60_000;
const start = (second: number) =>
  world.start(jobClass('Digest.send', [Cron(`${second} */5 * * * *`, UTC), WithLock('digest')], () => undefined));

describe('A frequent job whose instances each choose a second', () => {
  it('causes one warning on each instance, once that has lasted longer than a deployment', async () => {
    for (const second of [7, 23, 48]) await start(second);
    await pass(15 * MINUTE_MS);
    expect(world.lines).toEqual([]);
    await pass(20 * MINUTE_MS);
    expect(world.lines).toEqual(Array(3).fill(expect.stringContaining('Give all instances the same schedule')));
  });

  it('causes none in deployments that follow each other', async () => {
    let instance = await start(7);
    for (const second of [23, 48]) {
      const next = await start(second);
      await pass(11 * MINUTE_MS);
      await instance.stop();
      instance = next;
      await pass(17 * MINUTE_MS);
    }
    expect(world.linesWith('another schedule')).toEqual([]);
  });
});
