import { describe, expect, it } from '@jest/globals';
import { Cron } from '@nestjs/schedule';
import { WithLock, type LockBusyError } from 'nestjs-fenced-lock';
import { jobClass, MONTHLY, pass, setUpApplications, UTC } from '../../../support/locks/job-application.js';

const world = setUpApplications();

describe('The refusal of a scheduled method', () => {
  it('does not advise `wait`, with which each instance would run it', async () => {
    const messages: string[] = [];
    const Sync = jobClass('Sync.run', [Cron('0 0 1 6 *', UTC), WithLock('sync')], () => undefined);
    const sync = (): Promise<unknown> =>
      app
        .get(Sync)
        .run()
        .catch((error: LockBusyError) => messages.push(error.fullMessage));
    const Report = jobClass('Report.run', [Cron(MONTHLY, UTC), WithLock('report')], sync);
    const { app } = await world.start([Sync, Report]);
    await world.operator.acquire('sync');
    await sync();
    await pass(20_000);
    expect(messages).toEqual([1, 2].map(() => expect.not.stringContaining('`wait`')));
  });
});
