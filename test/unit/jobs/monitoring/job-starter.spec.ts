import { describe, expect, it } from '@jest/globals';
import { LockUnavailableError, type WithLockDecoratorOptions } from 'nestjs-fenced-lock';
import { KEY, setUpBilling } from '../billing-job.js';
import { DUE, pass, setUpApplications } from '../../../support/locks/job-application.js';

const world = setUpApplications();
const { starts, errors, start, Retry, holdKey, failOnce, passUntil } = setUpBilling(world);
const CATCH_UP = { catchUp: '3d' } as const;

describe('A repetition by the monitor', () => {
  /** Returns when `catchUp` waits for the lock for a missed time. */
  async function catchUpSlowly(options: WithLockDecoratorOptions, ...above: unknown[]) {
    const first = await start(CATCH_UP);
    await pass(3000);
    await first.stop();
    await pass(15_000);
    const { store } = await start({ ...CATCH_UP, ttl: 60, ...options }, undefined, ...above);
    store.fail('acquire', 'hang');
    await passUntil(() => store.calls.acquire > 0);
    return store;
  }

  it('comes later without an error if it finds the key taken, also with `minHold`', async () => {
    const store = await catchUpSlowly({ onBusy: 'throw', minHold: '1s' }, Retry);
    holdKey(1000);
    store.heal();
    await pass(10_000);
    expect([errors, starts]).toEqual([[], [DUE]]);
  });

  it('does not `wait` for the key', async () => {
    const store = await catchUpSlowly({ wait: 30 });
    holdKey(10_000);
    store.heal();
    await pass(1000);
    const { acquire } = store.calls;
    await pass(8000);
    expect(store.calls.acquire).toBe(acquire);
  });

  it('does not wait for the end of an outage', async () => {
    const store = await catchUpSlowly({ onBusy: 'throw' }, Retry);
    store.fail('isDone', 'reject');
    store.heal('acquire');
    await pass(1000);
    expect(errors).toEqual([expect.any(LockUnavailableError)]);
  });

  it('does not start without the current record', async () => {
    const store = await catchUpSlowly({});
    store.fail('readLogs', 'reject');
    store.heal('acquire');
    await pass(15_000);
    expect(starts).toEqual([]);
  });

  it('does not start if it loses its lock while its start is stored', async () => {
    const store = await catchUpSlowly({});
    const writes = store.calls.appendToLog;
    store.fail('appendToLog', 'hang');
    store.heal('acquire');
    await passUntil(() => store.calls.appendToLog > writes);
    await world.operator.forceRelease(KEY);
    store.fail('acquire', 'hang');
    store.heal('appendToLog');
    await pass(1000);
    expect(starts).toEqual([]);
  });

  it('follows an error within seconds, also on an instance that has found the mark of the failure', async () => {
    const options = { catchUp: { within: '3d', retryErrors: true } } as const;
    const first = await start(options, failOnce);
    await start(options);
    await pass(11_000);
    await first.stop();
    await pass(15_000);
    expect(starts).toEqual([DUE, DUE]);
  });
});
