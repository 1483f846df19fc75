import { describe, expect, it, jest } from '@jest/globals';
import { validityMs, withClockDrift } from '../../../../lib/common/deadline.js';
import { nextTransition } from '../../../../lib/stores/failover/failover-state.js';
import type { FailoverRecord } from '../../../../lib/stores/fallback-store.js';
import type { FailoverState, FailoverStateChange } from '../../../../lib/stores/lock-store.js';
import { PHRASES } from '../../../support/phrases.js';
import { FallbackStandIn, FailoverSetup, LEASE_MS, TTL_MS } from './stand-ins.js';

function next(
  state: FailoverState,
  instances: FailoverRecord['instances'],
  drained = false,
): FailoverState | undefined {
  return nextTransition({ ...new FallbackStandIn().row, state, instances }, drained)?.to;
}

const unsure = { all: 3, down: 0, up: 0 };
const allDown = { all: 3, down: 3, up: 0 };
const allUp = { all: 3, down: 0, up: 3 };

describe('nextTransition', () => {
  it.each<[FailoverState, FailoverRecord['instances'], boolean, FailoverState | undefined]>([
    ['REDIS', allDown, false, 'DRAINING'],
    ['REDIS', allUp, false, undefined],
    ['REDIS', unsure, false, undefined],
    ['DRAINING', allDown, false, undefined],
    ['DRAINING', allDown, true, 'POSTGRES'],
    ['DRAINING', allUp, false, 'REDIS'],
    ['DRAINING', allUp, true, 'POSTGRES'],
    ['POSTGRES', allDown, false, undefined],
    ['POSTGRES', unsure, false, undefined],
    ['POSTGRES', allUp, false, 'BOTH'],
    ['BOTH', allDown, false, 'POSTGRES'],
    ['BOTH', unsure, false, undefined],
    ['BOTH', allUp, false, 'REDIS'],
  ])('from %s, with reports %j and drained: %j, returns %s', (state, pods, drained, to) => {
    expect(next(state, pods, drained)).toBe(to);
  });

  it('needs a majority: neither one of two instances nor two of four', () => {
    expect(next('REDIS', { all: 2, down: 1, up: 0 })).toBeUndefined();
    expect(next('REDIS', { all: 4, down: 2, up: 0 })).toBeUndefined();
    expect(next('REDIS', { all: 4, down: 3, up: 1 })).toBe('DRAINING');
    expect(next('POSTGRES', { all: 2, down: 0, up: 1 })).toBeUndefined();
    expect(next('POSTGRES', { all: 3, down: 1, up: 2 })).toBe('BOTH');
    expect(next('REDIS', { all: 0, down: 0, up: 0 })).toBeUndefined();
  });

  it('gives the reason with the number of instances', () => {
    const row = new FallbackStandIn().row;
    expect(nextTransition({ ...row, instances: { all: 3, down: 2, up: 0 } }, false)?.reason).toBe(
      '2 of 3 instances have lost Redis',
    );
    expect(nextTransition({ ...row, state: 'POSTGRES', instances: { all: 3, down: 1, up: 2 } }, false)?.reason).toBe(
      '2 of 3 instances have Redis back',
    );
  });
});

const REFRESH_MS = LEASE_MS / 3;

describe('FailoverCoordinator and its FailoverLease', () => {
  it('reads the failover state three times per lease until it is stopped', async () => {
    const { coordinator, postgres, runtime } = await FailoverSetup.start({ returnAfter: 0 });
    await runtime.advance(LEASE_MS);
    const before = postgres.reports.length;
    await runtime.advance(LEASE_MS * 10);
    expect(postgres.reports).toHaveLength(before + 30);
    await coordinator.stop();
    await runtime.advance(LEASE_MS);
    expect(postgres.reports).toHaveLength(before + 30);
    expect(runtime.pendingTimers).toBe(0);
  });

  it('starts no timer if it is stopped during the first read', async () => {
    const { coordinator, runtime } = new FailoverSetup();
    const started = coordinator.start();
    await coordinator.stop();
    await started;
    expect(runtime.pendingTimers).toBe(0);
  });

  it('signs off when it is stopped, and does not use Redis any more', async () => {
    const { lease, coordinator, postgres } = await FailoverSetup.start();
    await coordinator.stop();
    expect(postgres.signedOff).toEqual(['pod']);
    expect(lease.mayRenewOnRedis).toBe(false);
    await expect(coordinator.refresh()).rejects.toThrow('closed');
    expect(lease.mayRenewOnRedis).toBe(false);
  });

  it('reads the state when it is notified of a change', async () => {
    const { lease, postgres, runtime } = await FailoverSetup.start();
    postgres.changeTo('POSTGRES');
    postgres.notify();
    await runtime.advance(0);
    expect(lease.record?.state).toBe('POSTGRES');
  });

  it.each(['down', 'up'] as const)('reports at once that Redis is %s, and again soon after', async (state) => {
    const { postgres, redis, runtime, health } = await FailoverSetup.start({ failoverAfter: '3s', returnAfter: '7s' });
    redis.down = state === 'down';
    await health.probe();
    const toReport = (): number => postgres.reports.filter((report) => report.redis === state).length;
    await runtime.advance(state === 'down' ? 2999 : 6999);
    expect(toReport()).toBe(0);
    await runtime.advance(1);
    expect(toReport()).toBe(1);
    // Two other instances may have reported the same at that moment, without seeing this report.
    await runtime.advance(250);
    expect(toReport()).toBeGreaterThanOrEqual(2);
  });

  it('confirms a DRAINING once all locks are reserved, and tries that again soon', async () => {
    const { lease, coordinator, postgres, runtime } = await FailoverSetup.start();
    const reserveLocks = jest.fn(async () => false);
    coordinator.attach({
      reserve: reserveLocks,
      copyFutureTokens: async () => [],
      longestTtlMs: () => 0,
      verify: async () => undefined,
      oldestGeneration: () => 0,
    });
    postgres.changeTo('DRAINING');
    await coordinator.refresh();
    expect(postgres.confirmations).toEqual([]);
    reserveLocks.mockResolvedValue(true);
    await runtime.advance(250);
    expect(postgres.confirmations).toEqual(['pod']);
    expect(reserveLocks.mock.lastCall).toEqual([2]);
    expect(lease.record?.state).toBe('DRAINING');
  });

  it('logs once for how long a DRAINING waits for a silent instance', async () => {
    const { coordinator, postgres, log } = await FailoverSetup.start();
    postgres.changeTo('DRAINING');
    postgres.row = { ...postgres.row, silent: [{ instance: 'crashed-pod', seenAt: '1' }] };
    await coordinator.refresh();
    await coordinator.refresh();
    expect(log.filter((line) => line.includes('waits for'))).toEqual([
      expect.stringMatching(/crashed-pod.* until about 2030-01-01 00:00:43 UTC/),
    ]);
  });

  it('confirms a DRAINING that can not return to Redis, because a lock has moved already', async () => {
    const { coordinator, postgres } = await FailoverSetup.start();
    postgres.row = { ...postgres.row, instances: { all: 1, down: 0, up: 1 } };
    postgres.changeTo('DRAINING');
    postgres.postgresOnly.add('leader');
    postgres.otherInstancesAreDrained = true;
    expect((await coordinator.refresh()).state).toBe('POSTGRES');
  });

  it('confirms a DRAINING at each read, because another instance may have signed off', async () => {
    const { lease, coordinator, postgres, runtime } = await FailoverSetup.start();
    postgres.changeTo('DRAINING');
    await coordinator.refresh();
    await runtime.advance(REFRESH_MS);
    expect(lease.record?.state).toBe('DRAINING');
    postgres.otherInstancesAreDrained = true;
    await runtime.advance(REFRESH_MS);
    expect(lease.record?.state).toBe('POSTGRES');
  });

  it('still reads the state while it can not confirm a DRAINING, and logs the reason once', async () => {
    const { coordinator, postgres, runtime, log } = await FailoverSetup.start();
    const reserve = async (): Promise<boolean> => Promise.reject(new Error('out of shared memory'));
    coordinator.attach({
      reserve,
      copyFutureTokens: async () => [],
      longestTtlMs: () => 0,
      verify: async () => undefined,
      oldestGeneration: () => 0,
    });
    postgres.changeTo('DRAINING');
    expect((await coordinator.refresh()).state).toBe('DRAINING');
    await runtime.advance(LEASE_MS);
    expect(log.filter((line) => line.includes("can't confirm"))).toEqual([
      expect.stringContaining('out of shared memory'),
    ]);
    expect(postgres.confirmations).toEqual([]);
  });

  it('uses PostgreSQL at once if all other instances have confirmed', async () => {
    const { coordinator, postgres } = await FailoverSetup.start();
    postgres.otherInstancesAreDrained = true;
    postgres.changeTo('DRAINING');
    expect((await coordinator.refresh()).state).toBe('POSTGRES');
  });

  it('gets its lease only from a report, because others wait for instances whose report they have', async () => {
    const { lease, coordinator, postgres, runtime } = await FailoverSetup.start();
    postgres.changeTo('DRAINING');
    postgres.row = { ...postgres.row, instances: { all: 1, down: 0, up: 1 } };
    runtime.pause(LEASE_MS);
    await coordinator.refresh();
    expect([postgres.transitions, lease.record?.state, lease.mayRenewOnRedis]).toEqual([['REDIS'], 'REDIS', false]);
    await coordinator.refresh();
    expect(lease.mayRenewOnRedis).toBe(true);
  });

  it('reports silent instances as expired after a lease and the longest ttl', async () => {
    const { coordinator, postgres, runtime } = await FailoverSetup.start();
    const silent = [{ instance: 'gone', seenAt: 'noon' }];
    postgres.row = { ...postgres.row, silent };
    await coordinator.refresh();
    await runtime.advance(withClockDrift(LEASE_MS + TTL_MS) - 1);
    expect(postgres.reports.at(-1)!.expired).toEqual([]);
    await runtime.advance(1);
    await coordinator.refresh();
    await coordinator.refresh();
    expect(postgres.reports.at(-1)!.expired).toEqual(silent);
  });

  it('allows the use of Redis until the lease ends, counted from before the read was sent', async () => {
    const { lease, postgres, runtime } = await FailoverSetup.start();
    postgres.downReason = 'cut';
    await runtime.advance(validityMs(LEASE_MS) - 1);
    expect([lease.mayRenewOnRedis, lease.mayGrantOnRedis(TTL_MS)]).toEqual([true, true]);
    await runtime.advance(1);
    expect([lease.mayRenewOnRedis, lease.mayGrantOnRedis(TTL_MS)]).toEqual([false, false]);
    postgres.downReason = undefined;
    await runtime.advance(REFRESH_MS);
    expect(lease.mayGrantOnRedis(TTL_MS)).toBe(true);
  });

  it('does not allow a ttl above the longest known one before it has been reported', async () => {
    const { lease, coordinator, postgres } = await FailoverSetup.start();
    expect(lease.mayGrantOnRedis(TTL_MS + 1)).toBe(false);
    coordinator.addToNextReport(TTL_MS + 0.5);
    await coordinator.refresh();
    expect(postgres.row.ttlMs).toBe(TTL_MS + 1);
    expect(lease.mayGrantOnRedis(TTL_MS + 1)).toBe(true);
  });

  it('allows renewals but no grants in DRAINING until the lease ends', async () => {
    const setup = await FailoverSetup.start();
    await setup.changeTo('DRAINING');
    expect([setup.lease.mayRenewOnRedis, setup.lease.mayGrantOnRedis(0)]).toEqual([true, false]);
    await setup.runtime.advance(LEASE_MS);
    expect(setup.lease.mayRenewOnRedis).toBe(false);
  });

  it('allows migrations one lease, plus clock drift, after it has first seen DRAINING', async () => {
    const setup = await FailoverSetup.start();
    await setup.changeTo('DRAINING');
    await setup.runtime.advance(withClockDrift(LEASE_MS) - 1);
    expect(setup.lease.mayMigrate).toBe(false);
    // A wall clock that is set forward does not shorten the wait.
    setup.runtime.skewWall(60_000);
    expect(setup.lease.mayMigrate).toBe(false);
    await setup.runtime.advance(1);
    expect(setup.lease.mayMigrate).toBe(true);
  });

  it('requests POSTGRES only after the lease and the longest ttl, plus clock drift', async () => {
    const setup = await FailoverSetup.start();
    await setup.changeTo('DRAINING');
    await setup.runtime.advance(withClockDrift(LEASE_MS + TTL_MS) - 1);
    await setup.coordinator.refresh();
    expect(setup.postgres.transitions).toEqual([]);
    await setup.runtime.advance(1);
    await setup.coordinator.refresh();
    expect(setup.postgres.transitions).toEqual(['POSTGRES']);
    expect(setup.lease.record?.state).toBe('POSTGRES');
  });

  it('restarts the wait in each DRAINING', async () => {
    const setup = await FailoverSetup.start();
    await setup.changeTo('DRAINING');
    await setup.runtime.advance(withClockDrift(LEASE_MS));
    await setup.changeTo('REDIS');
    await setup.changeTo('DRAINING');
    expect(setup.lease.mayMigrate).toBe(false);
  });

  it.each([
    ['valid in the same epoch, below the ceiling', 1, 99, true],
    ['invalid in another epoch', 2, 99, false],
    ['invalid above the ceiling', 1, 101, false],
  ])('checks a grant of Redis: %s', async (_, epoch, token, confirmed) => {
    const setup = await FailoverSetup.start();
    setup.postgres.row = { ...setup.postgres.row, tokenCeiling: 100 };
    await setup.coordinator.refresh();
    expect(setup.lease.isGrantValid(epoch, token)).toBe(confirmed);
  });

  it('accepts no grant after the lease has ended', async () => {
    const { lease, runtime } = await FailoverSetup.start();
    runtime.pause(LEASE_MS);
    expect(lease.isGrantValid(1, 1)).toBe(false);
  });

  it('reports its clock, the highest token, the longest ttl and the health of Redis', async () => {
    const { coordinator, postgres, redis, runtime } = await FailoverSetup.start();
    expect(postgres.reports[0]).toMatchObject({ instance: 'pod', leaseMs: LEASE_MS, ttlMs: TTL_MS, redis: 'unsure' });
    expect(postgres.reports[0]!.highestToken).toBe(runtime.clock.wall() * 1000);
    const far = 2 ** 52;
    coordinator.addToNextReport(2 * TTL_MS, far);
    redis.down = true;
    await runtime.advance(LEASE_MS * 2);
    expect(postgres.reports.at(-1)).toMatchObject({ ttlMs: 2 * TTL_MS, highestToken: far, redis: 'down' });
  });

  it('gets no lease from a report that is answered after it has stopped', async () => {
    const { coordinator, lease } = await FailoverSetup.start();
    await Promise.all([coordinator.refresh(), coordinator.stop()]);
    expect(lease.mayRenewOnRedis).toBe(false);
  });

  it.each([
    ['REDIS', 0, true],
    ['REDIS', LEASE_MS, false],
    ['DRAINING', 0, false],
  ] as const)(
    'lets a lost row continue with Redis only during its lease: in %s after %i ms',
    async (state, ms, expected) => {
      const setup = await FailoverSetup.start();
      await setup.changeTo(state);
      setup.runtime.pause(ms);
      await setup.coordinator.refresh();
      expect(setup.postgres.reports.at(-1)!.hasRedisLease).toBe(expected);
    },
  );

  it('does not return to Redis because a new row with an earlier epoch says so', async () => {
    const setup = await FailoverSetup.start();
    const { coordinator, postgres, lease } = setup;
    const newRow = postgres.row;
    await setup.changeTo('POSTGRES');
    postgres.row = newRow;
    await expect(coordinator.refresh()).rejects.toThrow();
    expect(lease.mayGrantOnRedis(TTL_MS)).toBe(false);
  });

  it('still notices a change of state after calls have shared a read', async () => {
    const { coordinator, postgres } = await FailoverSetup.start();
    await Promise.all([coordinator.refresh(), coordinator.refresh()]);
    postgres.changeTo('POSTGRES');
    expect(await coordinator.readState('k')).toBe('POSTGRES');
  });

  it('shares the next read among calls that arrive during a read', async () => {
    const { coordinator, postgres } = await FailoverSetup.start();
    const running = coordinator.refresh();
    const records = await Promise.all([coordinator.refresh(), coordinator.refresh(), running]);
    expect(postgres.reports).toHaveLength(1 + 2);
    expect(records[0]).toBe(records[1]);
  });

  describe('reports a change', () => {
    const started = async (): Promise<FailoverSetup & { changes: FailoverStateChange[] }> => {
      const changes: FailoverStateChange[] = [];
      const setup = await FailoverSetup.start({ onStateChange: (change) => changes.push(change) });
      return Object.assign(setup, { changes });
    };

    it('with an event and a log line that contain the reason', async () => {
      const setup = await started();
      setup.postgres.changeTo('DRAINING', '2 of 3 instances have lost Redis');
      await setup.coordinator.refresh();
      await setup.coordinator.refresh();
      expect(setup.changes).toEqual([
        { from: undefined, to: 'REDIS', epoch: 1, reason: 'nothing has happened yet' },
        { from: 'REDIS', to: 'DRAINING', epoch: 2, reason: '2 of 3 instances have lost Redis' },
      ]);
      expect(setup.log).toEqual(['The failover state is now DRAINING (epoch 2): 2 of 3 instances have lost Redis']);
    });

    it('to observers, which also receive the present state when they subscribe', async () => {
      const setup = await started();
      const seen: string[] = [];
      const stop = setup.coordinator.observe(({ from, to, epoch }) => seen.push(`${from} to ${to} (${epoch})`));
      await setup.changeTo('DRAINING');
      stop();
      await setup.changeTo('REDIS');
      expect(seen).toEqual(['undefined to REDIS (1)', 'REDIS to DRAINING (2)']);
    });

    it('that it requests itself, with its own error of Redis', async () => {
      const setup = await started();
      setup.redis.down = true;
      setup.postgres.row = { ...setup.postgres.row, instances: { all: 3, down: 2, up: 0 } };
      await setup.runtime.advance(REFRESH_MS * 2);
      const reason = '2 of 3 instances have lost Redis; here: Redis is down';
      expect(setup.changes[1]).toEqual({ from: 'REDIS', to: 'DRAINING', epoch: 2, reason });
      expect(setup.log).toContain(`The failover state is now DRAINING (epoch 2): ${reason}`);
    });

    it('at the start if Redis does not decide', async () => {
      const setup = new FailoverSetup();
      setup.postgres.changeTo('POSTGRES');
      await setup.coordinator.start();
      expect(setup.log).toEqual(['The failover state is now POSTGRES (epoch 2): to POSTGRES']);
    });

    const failLater = async (): Promise<void> => Promise.reject(new Error('no pager'));
    const failAtOnce = (): void => {
      throw new Error('no pager');
    };

    it.each([failLater, failAtOnce])(
      'to a listener that fails (%o), and does not treat its error as an outage',
      async (fail) => {
        const setup = await FailoverSetup.start({ onStateChange: ({ epoch }) => (epoch > 1 ? fail() : undefined) });
        await setup.changeTo('DRAINING');
        await setup.changeTo('REDIS');
        expect(setup.lease.mayGrantOnRedis(TTL_MS)).toBe(true);
        expect(setup.log.filter((line) => !line.includes(PHRASES.failoverState))).toEqual(
          Array(2).fill(expect.stringContaining('onStateChange threw: Error: no pager')),
        );
      },
    );
  });

  describe('when PostgreSQL is unreachable', () => {
    it("logs the outage and its end once with the policy 'strict'", async () => {
      const { postgres, log, runtime } = await FailoverSetup.start();
      postgres.downReason = 'no answer';
      await runtime.advance(LEASE_MS * 3);
      expect(log).toEqual([
        "The failover state in PostgreSQL can't be read, so locks on Redis stop when the lease of this instance ends: no answer",
      ]);
      postgres.downReason = undefined;
      await runtime.advance(REFRESH_MS);
      expect(log.slice(1)).toEqual(['The failover state in PostgreSQL can be read again']);
    });

    it("continues with Redis and logs that with the policy 'available'", async () => {
      const { postgres, lease, log, runtime } = await FailoverSetup.start({ policy: 'available' });
      postgres.downReason = 'no answer';
      await runtime.advance(LEASE_MS * 3);
      expect([
        lease.ignoresLease,
        lease.mayRenewOnRedis,
        lease.mayGrantOnRedis(TTL_MS),
        lease.isGrantValid(1, 1),
      ]).toEqual(Array(4).fill(true));
      expect(log).toEqual([
        "The failover state in PostgreSQL can't be read, so this instance continues with Redis, and a key can have two holders if others switch to PostgreSQL: no answer",
      ]);
      postgres.downReason = undefined;
      await runtime.advance(REFRESH_MS);
      expect([lease.ignoresLease, lease.mayRenewOnRedis]).toEqual([false, true]);
    });

    it.each(['DRAINING', 'POSTGRES', 'BOTH'] as const)(
      "does not return to Redis from %s with the policy 'available'",
      async (state) => {
        const setup = await FailoverSetup.start({ policy: 'available' });
        await setup.changeTo(state);
        setup.postgres.downReason = 'no answer';
        await setup.runtime.advance(LEASE_MS * 3);
        expect([setup.lease.ignoresLease, setup.lease.mayRenewOnRedis]).toEqual([false, false]);
      },
    );
  });
});
