import { afterEach, describe, expect, it, jest } from '@jest/globals';
import { gate, ONCE, startIntercepted, transaction } from '../../../integration/nest/intercepted-route.js';
import { closeApplications } from '../../../integration/nest/route-application.js';

afterEach(async () => {
  jest.restoreAllMocks();
  await closeApplications();
});

describe('The lock of a route with interceptors', () => {
  it('is released 30 seconds after the client has left, if one never ends', async () => {
    const commit = gate();
    const { connect, locks, logs, isDone } = await startIntercepted({
      options: ONCE,
      interceptors: [transaction(commit.pass)],
    });
    const disconnect = connect();
    await commit.begun;
    const start = jest.spyOn(locks.context.runtime.timers, 'start');
    await disconnect();
    start.mock.calls.find(([, delayMs]) => delayMs === 30_000)![0]();
    expect([await isDone(), logs]).toEqual([
      true,
      [expect.stringContaining('interceptor of Orders.pay has not ended')],
    ]);
  });
});
