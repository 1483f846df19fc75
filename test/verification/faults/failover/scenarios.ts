import assert from 'node:assert/strict';
import { eventually } from '../../../support/eventually.js';
import { machineTime } from '../../../support/processes/machine-time.js';
import type { TcpProxy } from '../../../support/proxies/tcp-proxy.js';
import type { Experiment } from './experiment.js';
import type { InstanceProcess } from './instance-process.js';
import type { ScenarioSettings, LockStatus, Outcome } from './messages.js';

/** A fault of Redis or Postgres, for all or some instances. */
export interface Fault {
  begin(experiment: Experiment, instances: readonly InstanceProcess[]): Promise<void>;
  end(experiment: Experiment, instances: readonly InstanceProcess[]): Promise<void>;
}

type ProxiesOf = (instance: InstanceProcess) => readonly TcpProxy[];

const redisProxies: ProxiesOf = ({ proxies }) => proxies.redis;
const postgresProxy: ProxiesOf = ({ proxies }) => [proxies.postgres];

export const REDIS = {
  killed: {
    begin: async ({ lab }) => void (await Promise.all(lab.redis.map((server) => server.kill()))),
    end: async ({ lab }) => void (await Promise.all(lab.redis.map((server) => server.restart()))),
  },
  frozen: {
    begin: async ({ lab }) => lab.redis.forEach((server) => server.freeze()),
    end: async ({ lab }) => lab.redis.forEach((server) => server.thaw()),
  },
  ...networkFaults(redisProxies),
} satisfies Record<string, Fault>;

export const POSTGRES = networkFaults(postgresProxy);

/** disconnected: connections close, and new ones are refused. dropping: connections stay open, and all data arrives only at the end of the fault. */
function networkFaults(proxiesOf: ProxiesOf): Record<'disconnected' | 'dropping', Fault> {
  const end: Fault['end'] = async (_, instances) =>
    void (await Promise.all(instances.flatMap(proxiesOf).map((proxy) => proxy.pass())));
  return {
    disconnected: { begin: async (_, instances) => instances.flatMap(proxiesOf).forEach((proxy) => proxy.cut()), end },
    dropping: {
      begin: async (_, instances) => instances.flatMap(proxiesOf).forEach((proxy) => proxy.blackhole()),
      end,
    },
  };
}

export interface FailoverScenario {
  readonly name: string;
  readonly settings?: Partial<ScenarioSettings>;
  /** Settings that differ for the third instance. */
  readonly thirdInstance?: Partial<ScenarioSettings>;
  /** Causes faults, checks their effect, and ends them. The recovery and the general guarantees are checked afterwards. */
  run(experiment: Experiment): Promise<void>;
}

/** Compares as JSON, because messages between processes omit undefined fields. */
function assertSame(seen: unknown, expected: unknown, message?: string): void {
  assert.equal(JSON.stringify(seen), JSON.stringify(expected), message && `${message}: ${JSON.stringify(seen)}`);
}

async function duringFault(
  experiment: Experiment,
  fault: Fault,
  instances: readonly InstanceProcess[],
  seen: (since: number) => Promise<void>,
): Promise<void> {
  await fault.begin(experiment, instances);
  experiment.faultStarted();
  await seen(experiment.faultStartedAt);
  await fault.end(experiment, instances);
  experiment.faultEnded();
}

/** Checks that these instances saw no change of the failover state. */
function assertNoStateChange(instances: readonly InstanceProcess[], since: number): void {
  for (const instance of instances) {
    const seen = instance.changes.filter(({ at }) => at > since).map(({ to }) => to);
    assertSame(seen, [], `${instance.name} saw a change of the failover state`);
  }
}

function redisFails(name: string, fault: Fault): FailoverScenario {
  return {
    name: `Redis is ${name} for all instances`,
    run: (experiment) =>
      duringFault(experiment, fault, experiment.instances, (since) =>
        experiment.waitUntilServed(experiment.instances, since, 'POSTGRES'),
      ),
  };
}

/** `failoverAfterMs` is high, so that a delay of a busy machine does not count as an outage. */
function redisFailsForOne(name: string, fault: Fault): FailoverScenario {
  return {
    name: `Redis is ${name} for one instance`,
    settings: { failoverAfterMs: 2000 },
    run: async (experiment) => {
      const [disconnected, ...others] = experiment.instances as [InstanceProcess, ...InstanceProcess[]];
      await duringFault(experiment, fault, [disconnected], async (since) => {
        await experiment.waitUntilRefused([disconnected], since);
        await eventually(async () => assert.equal(await experiment.lab.countInstancesWithoutRedis(), 1));
        // All instances have had time to react to its reports.
        await experiment.waitUntilServed(others, machineTime() + experiment.settings.leaseMs, 'REDIS');
        assertSame(disconnected.holdsSince(since), [], 'the disconnected instance was granted locks');
      });
      await experiment.waitForRecovery();
      assertNoStateChange(experiment.instances, experiment.faultStartedAt);
    },
  };
}

/** Checks that instances without Postgres stop using Redis: they are granted no lock after the end of the failover lease, and hold none longer than one ttl after it. */
function assertLocksStop(
  experiment: Experiment,
  instances: readonly InstanceProcess[],
  until: number,
  leaseMs = experiment.settings.leaseMs,
): void {
  const { ttlMs } = experiment.settings;
  const leaseEnd = experiment.faultStartedAt + leaseMs;
  for (const instance of instances) {
    const late = instance.holdsSince(leaseEnd).filter(({ grantedAt }) => grantedAt < until);
    assertSame(late, [], `${instance.name} was granted locks after the end of its failover lease`);
    const long = instance.holds.filter((hold) => hold.grantedAt < until && hold.heldUntil > leaseEnd + ttlMs);
    assertSame(long, [], `${instance.name} held locks for too long after the end of its failover lease`);
  }
}

function postgresFails(name: string, fault: Fault): FailoverScenario {
  return {
    name: `Postgres is ${name} for all instances, policy strict`,
    run: async (experiment) => {
      let endsAt = 0;
      await duringFault(experiment, fault, experiment.instances, async (since) => {
        // Until all locks that were held at the start of the fault are over.
        await experiment.waitUntilRefused(
          experiment.instances,
          since + experiment.settings.leaseMs + experiment.settings.ttlMs,
        );
        endsAt = machineTime();
      });
      await experiment.waitForRecovery();
      assertLocksStop(experiment, experiment.instances, endsAt);
    },
  };
}

function postgresFailsWithAvailablePolicy(name: string, fault: Fault): FailoverScenario {
  return {
    name: `Postgres is ${name} for all instances, policy available`,
    settings: { policy: 'available' },
    run: async (experiment) => {
      await duringFault(experiment, fault, experiment.instances, async (since) => {
        await experiment.waitUntilServed(experiment.instances, since + 2 * experiment.settings.leaseMs, 'REDIS');
        await experiment.waitForEach(experiment.instances, 'logging a warning', ({ log }) =>
          log.some((line) => line.includes('continues with Redis')),
        );
      });
      await experiment.waitForEach(experiment.instances, 'logging the recovery', ({ log }) =>
        log.some((line) => line.includes('can be read again')),
      );
    },
  };
}

function postgresFailsForOne(name: string, fault: Fault): FailoverScenario {
  return {
    name: `Postgres is ${name} for one instance`,
    run: async (experiment) => {
      const [disconnected, ...others] = experiment.instances as [InstanceProcess, ...InstanceProcess[]];
      let endsAt = 0;
      await duringFault(experiment, fault, [disconnected], async (since) => {
        const leaseEnd = since + experiment.settings.leaseMs;
        await Promise.all([
          experiment.waitUntilRefused([disconnected], leaseEnd),
          experiment.waitUntilServed(others, leaseEnd, 'REDIS'),
        ]);
        endsAt = machineTime();
      });
      await experiment.waitForRecovery();
      assertLocksStop(experiment, [disconnected], endsAt);
    },
  };
}

/** The holder of a lock on Redis is paused during the failover, until the server ends its sessions. */
const frozenHolder: FailoverScenario = {
  name: 'Redis is killed, and a holder is paused during the failover',
  run: async (experiment) => {
    const [holder, ...others] = experiment.instances as [InstanceProcess, ...InstanceProcess[]];
    const [key] = experiment.shortKeys as [string];
    await holder.execute({ do: 'stop' });
    const token = await holder.execute<number>({ do: 'hold', key });
    await duringFault(experiment, REDIS.killed, experiment.instances, async (since) => {
      holder.freeze();
      await experiment.waitUntilServed(others, since, 'POSTGRES');
      await experiment.waitForEach(others.slice(0, 1), 'working with the key', ({ holds }) =>
        holds.some((hold) => hold.key === key && hold.token > token && hold.outcome === 'written'),
      );
      await eventually(async () => assert.equal(await experiment.lab.countSessions(), others.length));
      // The instructions are the first things that the process reads after the pause.
      holder.send({ do: 'status' });
      holder.send({ do: 'write' });
      holder.thaw();
      const status = await holder.done<LockStatus>('status');
      assertSame(status, { held: false, isNotified: true, code: 'LOCK_LOST' });
      assert.equal(await holder.done<Outcome>('write'), 'stale');
      assert.equal(await holder.execute<boolean>({ do: 'release' }), false);
      holder.send({ do: 'work' });
      await experiment.waitUntilServed([holder], since, 'POSTGRES');
    });
  },
};

/** One lock is held during the failover to Postgres and the return to Redis. */
const longJob: FailoverScenario = {
  name: 'a lock is held while Redis fails and returns',
  // A long ttl, because a busy machine could otherwise migrate the lock too late, and would correctly lose it.
  settings: { ttlMs: 5000, leaseMs: 500, postgresTimeoutMs: 3000 },
  run: async (experiment) => {
    const [holder] = experiment.instances as [InstanceProcess];
    // All instances keep trying to acquire this key, also the holder's own.
    const [key] = experiment.shortKeys as [string];
    const token = await holder.execute<number>({ do: 'hold', key });
    await duringFault(experiment, REDIS.killed, experiment.instances, (since) =>
      experiment.waitUntilServed(experiment.instances, since, 'POSTGRES'),
    );
    await experiment.waitForRecovery();
    const states = new Set(experiment.instances.flatMap(({ changes }) => changes.map(({ to }) => to)));
    assertSame([...states].sort(), ['BOTH', 'DRAINING', 'POSTGRES', 'REDIS']);
    assertSame(await holder.execute<LockStatus>({ do: 'status' }), { held: true, isNotified: false, code: null });
    assert.equal(await holder.execute<Outcome>({ do: 'write' }), 'written');
    assert.equal(await holder.execute<boolean>({ do: 'release' }), true);
    await experiment.waitForEach(experiment.instances, 'granted the key after the release', ({ holds }) =>
      holds.some((hold) => hold.key === key && hold.token > token),
    );
  },
};

/** All nodes restart without data, sooner than they count as down. */
const quickRestart: FailoverScenario = {
  name: 'a lock is held while Redis restarts at once',
  settings: { ttlMs: 10_000, failoverAfterMs: 1500, postgresTimeoutMs: 3000 },
  run: async (experiment) => {
    const [holder] = experiment.instances as [InstanceProcess];
    await holder.execute({ do: 'hold', key: experiment.shortKeys[0]! });
    await duringFault(experiment, REDIS.killed, experiment.instances, async () => undefined);
    await experiment.waitUntilServed(experiment.instances, experiment.faultStartedAt, 'POSTGRES');
    await experiment.waitForRecovery();
    assert.equal(await holder.execute<Outcome>({ do: 'write' }), 'written');
    assert.equal(await holder.execute<boolean>({ do: 'release' }), true);
  },
};

/** The lease of the third instance in the next scenario. It lasts longer than the locks of the others on Redis. */
const LONG_LEASE_MS = 4000;

/** Two instances fail over. The third one cannot learn of it, and still has Redis and a failover lease. Instances on both sides hold a lock. */
const splitView: FailoverScenario = {
  name: 'two instances are disconnected from Redis, the third from Postgres',
  settings: { leaseMs: 500 },
  thirdInstance: { leaseMs: LONG_LEASE_MS },
  run: async (experiment) => {
    const [a, b, c] = experiment.instances as [InstanceProcess, InstanceProcess, InstanceProcess];
    const [first, second] = experiment.shortKeys as [string, string];
    await Promise.all([a.execute({ do: 'hold', key: first }), c.execute({ do: 'hold', key: second })]);
    await REDIS.disconnected.begin(experiment, [a, b]);
    let endsAt = 0;
    await duringFault(experiment, POSTGRES.disconnected, [c], async (since) => {
      await Promise.all([
        experiment.waitUntilServed([a, b], since, 'POSTGRES'),
        experiment.waitUntilRefused([c], since + LONG_LEASE_MS),
      ]);
      endsAt = machineTime();
    });
    await REDIS.disconnected.end(experiment, [a, b]);
    await experiment.waitForRecovery();
    assertLocksStop(experiment, [c], endsAt, LONG_LEASE_MS);
    await Promise.all([a, c].map((instance) => instance.execute({ do: 'release' })));
  },
};

const postgresRestart: FailoverScenario = {
  name: 'Redis is killed, and then Postgres restarts',
  run: (experiment) =>
    duringFault(experiment, REDIS.killed, experiment.instances, async (since) => {
      await experiment.waitUntilServed(experiment.instances, since, 'POSTGRES');
      await experiment.lab.postgres.restart();
      await experiment.waitUntilServed(experiment.instances, machineTime(), 'POSTGRES');
    }),
};

export const SCENARIOS: readonly FailoverScenario[] = [
  redisFails('killed', REDIS.killed),
  redisFails('frozen', REDIS.frozen),
  redisFails('disconnected', REDIS.disconnected),
  redisFails('unreachable', REDIS.dropping),
  redisFailsForOne('disconnected', REDIS.disconnected),
  redisFailsForOne('unreachable', REDIS.dropping),
  postgresFails('disconnected', POSTGRES.disconnected),
  postgresFails('unreachable', POSTGRES.dropping),
  postgresFailsWithAvailablePolicy('disconnected', POSTGRES.disconnected),
  postgresFailsWithAvailablePolicy('unreachable', POSTGRES.dropping),
  postgresFailsForOne('disconnected', POSTGRES.disconnected),
  postgresFailsForOne('unreachable', POSTGRES.dropping),
  splitView,
  postgresRestart,
  frozenHolder,
  longJob,
  quickRestart,
];
