import { describe, expect, it } from '@jest/globals';
import { LockBusyError } from 'nestjs-fenced-lock';
import { toUnavailableError } from '../../../../lib/common/errors.js';
import { markName } from '../../../../lib/jobs/job-identity.js';
import { KEY, NAME, setUpBilling, type Work } from '../billing-job.js';
import { DUE, pass, setUpApplications } from '../../../support/locks/job-application.js';

const world = setUpApplications();
const { starts, errors, start, Retry, incomplete, holdKey, failOnce, workUntilAborted, passUntil } =
  setUpBilling(world);

describe('A decorator above `@WithLock`', () => {
  it('gets an error of the method, also if it looks like an outage', async () => {
    const error = toUnavailableError('other', 'no response');
    await start({}, () => starts.length === 1 && Promise.reject(error), Retry);
    await pass(15_000);
    expect([starts, errors, await incomplete()]).toEqual([[DUE, DUE], [error], undefined]);
  });

  it('can repeat a failed run although the job has been paused since', async () => {
    await start({}, failOnce, Retry);
    await pass(11_000);
    await world.operator.pauseJob(NAME);
    await pass(3000);
    expect(starts).toEqual([DUE, DUE]);
  });

  it('can repeat a call that has found its key taken', async () => {
    await start({ onBusy: 'throw' }, undefined, Retry);
    holdKey(11_000);
    await pass(15_000);
    expect([errors, starts, await incomplete()]).toEqual([[expect.any(LockBusyError)], [DUE], undefined]);
  });

  it('gets the refusal of its repeated call too', async () => {
    await start({ onBusy: 'throw' }, failOnce, Retry, Retry);
    await pass(11_000);
    holdKey(2000);
    await pass(5000);
    expect(errors).toEqual([expect.any(RangeError), expect.any(LockBusyError)]);
  });

  it('can repeat a failed run after a short outage', async () => {
    const { store } = await start({}, failOnce, Retry);
    await pass(11_000);
    store.fail('acquire', 'reject', 1);
    await pass(4000);
    expect(starts).toEqual([DUE, DUE]);
  });
});

describe('A run that has lost its lock and throws', () => {
  const failIfAborted: Work = (signal) => workUntilAborted(signal).then(() => signal.throwIfAborted());

  it('is reported at once, and not repeated by a decorator if its time has a mark since', async () => {
    await start({}, failIfAborted, Retry);
    await pass(10_100);
    await world.operator.forceRelease(KEY);
    await passUntil(() => errors.length > 0);
    expect(await incomplete()).toEqual({ scheduledAt: DUE, result: 'lost', attempts: 1 });
    await pass(1800);
    await world.operator.withLock(KEY, { once: markName(NAME, Number(DUE)), rememberFor: '1d' }, () => undefined);
    await pass(3000);
    expect(starts).toEqual([DUE]);
  });

  it('is repeated by a decorator despite the mark of an earlier failure', async () => {
    await start({}, (signal) => failOnce() || failIfAborted(signal), Retry, Retry);
    await pass(12_100);
    await world.operator.forceRelease(KEY);
    await pass(6000);
    expect(starts).toEqual([DUE, DUE, DUE]);
  });
});
