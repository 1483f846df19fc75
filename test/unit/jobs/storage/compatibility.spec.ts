import { describe, expect, it, jest } from '@jest/globals';
import { Cron } from '@nestjs/schedule';
import { WithLock, type WithLockDecoratorOptions } from 'nestjs-fenced-lock';
import { markName } from '../../../../lib/jobs/job-identity.js';
import { KEY, NAME, setUpBilling } from '../billing-job.js';
import { DUE, jobClass, MONTHLY, pass, setUpApplications, UTC } from '../../../support/locks/job-application.js';
import { DAY } from '../record-fixtures.js';

const world = setUpApplications();
const { starts, start } = setUpBilling(world);
const CATCH_UP = { catchUp: '3d' } as const;
const fail = () => Promise.reject(new RangeError());

async function retry() {
  await world.operator.retryJob(NAME);
  await pass(8000);
}

describe('A run beside a release that knows jobs only by their names', () => {
  const addEvent = (log: string, fields: object) =>
    world.memory.appendToLog(log, JSON.stringify({ at: Date.now(), schedule: MONTHLY, key: KEY, ...fields }), DAY);

  it('is skipped if that release has marked its time under a former name', async () => {
    await addEvent('Former.bill scheduled', { nextAt: Number(DUE) });
    await start();
    await pass(9900);
    await world.operator.withLock(KEY, { once: markName('Former.bill', Number(DUE)) }, () => undefined);
    await pass(1000);
    expect(starts).toEqual([]);
  });

  it('does not start late if only the history shows that it has started there', async () => {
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

describe('The marks that earlier releases count attempts by', () => {
  it.each<[string, WithLockDecoratorOptions, string[]]>([
    ['with `catchUp`', CATCH_UP, ['attempt 1', 'attempt 2']],
    ['without it', {}, ['attempt 2']],
  ])('are left by a run and its retry %s', async (_, options, expected) => {
    const markDone = jest.spyOn(world.memory, 'markDone');
    await world.start(jobClass(NAME, [Cron(MONTHLY, UTC), WithLock('a', options)], fail));
    await pass(12_000);
    await retry();
    expect(markDone.mock.calls.flatMap(([, , mark]) => /^attempt \d/.exec(mark) ?? [])).toEqual(expected);
  });
});
