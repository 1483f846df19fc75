import { expect, it, jest } from '@jest/globals';
import { Cron } from '@nestjs/schedule';
import { LockManager, WithLock } from 'nestjs-fenced-lock';
import { encodeRecord, isRecordLog } from '../../../../lib/jobs/storage/record-format.js';
import { readRecord } from '../../../../lib/jobs/storage/stored-jobs.js';
import { DUE, jobClass, pass, setUpApplications, UTC } from '../../../support/locks/job-application.js';
import { DAY, entry, HOUR } from '../record-fixtures.js';

const world = setUpApplications();

it('does not take a run for running when a missed time pushes its end out of the record', async () => {
  const Billing = jobClass('Billing.bill', [Cron('0 3 * * *', UTC), WithLock('billing')], () => undefined);
  const append = world.memory.appendToLog.bind(world.memory);
  world.memory.appendToLog = async (log, ...rest) => (log.endsWith(' done') ? undefined : append(log, ...rest));
  const first = await world.start(Billing);
  await pass(20_000);
  await first.stop();

  jest.setSystemTime(Number(DUE) + DAY + HOUR);
  const [log, entries] = [...(await world.memory.readLogs())].find(([name]) => isRecordLog(name))!;
  const ofVisitors = [1, 2, 3, 4].map((hour) =>
    entry('missed', { time: Number(DUE) + hour * HOUR, schedule: `${hour}` }),
  );
  for (const each of encodeRecord({ ...readRecord(entries, Date.now())!, times: ofVisitors }))
    await append(log, each, DAY);

  const { app } = await world.start(Billing);
  const [job] = await app.get(LockManager).jobs();
  expect(job).toMatchObject({ incomplete: { result: 'missed' }, runs: [{ result: 'done' }] });
});
