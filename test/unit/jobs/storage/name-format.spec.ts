import { describe, expect, it } from '@jest/globals';
import { KEY, NAME, setUpBilling } from '../billing-job.js';
import { DUE, MONTHLY, pass, setUpApplications } from '../../../support/locks/job-application.js';
import { DAY } from '../record-fixtures.js';

const world = setUpApplications();
const { starts, start } = setUpBilling(world);

describe('A run of a job whose history has the name format', () => {
  const addEvent = (log: string, fields: object) =>
    world.memory.appendToLog(log, JSON.stringify({ at: Date.now(), schedule: MONTHLY, key: KEY, ...fields }), DAY);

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
