import { describe, expect, it } from '@jest/globals';
import { Cron } from '@nestjs/schedule';
import { WithLock } from 'nestjs-fenced-lock';
import type { StoreMethod } from 'nestjs-fenced-lock/testing';
import { markName } from '../../../../lib/jobs/job-identity.js';
import {
  DUE,
  jobClass,
  pass,
  passUntil,
  setUpApplications,
  sleep,
  UTC,
} from '../../../support/locks/job-application.js';
import { PHRASES } from '../../../support/phrases.js';
import { KEY, NAME, setUpBilling } from '../billing-job.js';
import { MINUTE } from '../record-fixtures.js';

const world = setUpApplications();
const { starts, start, fail, incomplete, passUntil: passUntilTrue } = setUpBilling(world);
const LAST_MONTH = new Date('2029-12-01T03:00Z');

const status = async () => (await world.operator.jobs())[0]!;

describe('The start of a run', () => {
  it('is not recorded under a lock that has expired during the read of the record', async () => {
    const { store } = await start();
    await passUntil(DUE, -100);
    store.fail('readLogs', 'late');
    store.fail('renew', 'reject');
    await passUntil(DUE, 7000);
    store.heal();
    await pass(10_000);
    expect([starts, (await status()).runs.map(({ result }) => result)]).toEqual([[DUE], ['done']]);
  });

  it('lists the times that a new job has missed in an outage, although its instance crashes before a check', async () => {
    const bill = (): void => instance.crash();
    const instance = await world.start(jobClass(NAME, [Cron('* * * * *', UTC), WithLock(KEY, { retryFor: 0 })], bill));
    for (const method of Object.keys(instance.store.calls)) instance.store.fail(method as StoreMethod, 'reject');
    await passUntil(DUE, 3 * MINUTE - 1);
    instance.store.heal();
    await pass(1000);
    expect((await status()).notDone).toMatchObject([{ first: DUE, result: 'missed' }]);
  });
});

describe('The end of a run', () => {
  it('gets its mark and frees the key after a success, without waiting for the history', async () => {
    const { store } = await start({}, () => store.fail('appendToLog', 'hang'));
    await passUntil(DUE, 100);
    const isMarked = await world.memory.isDone(KEY, markName(NAME, Number(DUE)));
    expect([isMarked, await world.operator.isLocked(KEY)]).toEqual([true, false]);
    store.heal();
  });

  describe('in a shutdown, with `catchUp`,', () => {
    const PROMISE = PHRASES.handover;
    const workAndFail = () => sleep(300).then(fail);

    it('announces that another instance repeats a scheduled run', async () => {
      const { stop } = await start({ catchUp: '3d' }, workAndFail);
      await passUntil(DUE, 100);
      await stop();
      expect(world.linesWith(PROMISE)).toHaveLength(1);
    });

    it('does not announce that for the request of an operator, which `catchUp` never repeats', async () => {
      const { stop } = await start({ catchUp: '3d' }, () => starts.length === 2 && workAndFail());
      await passUntil(DUE, MINUTE - 15_000);
      await world.operator.retryJob(NAME, { at: LAST_MONTH });
      await passUntilTrue(() => starts.length === 2);
      await stop();
      expect([(await incomplete())?.result, world.linesWith(PROMISE)]).toEqual(['lost', []]);
    });
  });
});
