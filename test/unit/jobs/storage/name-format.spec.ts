import { describe, expect, it } from '@jest/globals';
import { markName } from '../../../../lib/jobs/job-identity.js';
import { KEY, NAME, setUpBilling } from '../billing-job.js';
import { DUE, MONTHLY, pass, setUpApplications } from '../../../support/locks/job-application.js';
import { DAY } from '../record-fixtures.js';

const world = setUpApplications();
const { starts, start } = setUpBilling(world);

describe('A run of a job whose history has the name format', () => {
  const addEvent = (log: string, fields: object) =>
    world.memory.appendToLog(log, JSON.stringify({ at: Date.now(), schedule: MONTHLY, key: KEY, ...fields }), DAY);

  it('is skipped if its time is marked under a former name', async () => {
    await addEvent('Former.bill scheduled', { nextAt: Number(DUE) });
    await start();
    await pass(9900);
    await world.operator.withLock(
      KEY,
      { once: markName('Former.bill', Number(DUE)), rememberFor: '1d' },
      () => undefined,
    );
    await pass(1000);
    expect(starts).toEqual([]);
  });

  it('does not start late if only the history shows that it has started', async () => {
    const { store } = await start({ ttl: 60 });
    await pass(9900);
    store.fail('acquire', 'hang');
    await pass(8000);
    const run = { token: 1, key: KEY, pod: 'old', pid: 1, startedAt: Date.now(), scheduledAt: Number(DUE) };
    await addEvent(`${NAME} running`, { run });
    store.heal();
    await pass(3000);
    expect(starts).toEqual([]);
  });
});
