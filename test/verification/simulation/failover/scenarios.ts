import { FailoverLease } from '../../../../lib/stores/failover/failover-lease.js';
import type { FailoverRecord, InstanceReport, RedisIdentity } from '../../../../lib/stores/fallback-store.js';
import { SimulatedPostgres, type RegisteredInstance } from './postgres-server.js';
import { defaultSettings, hastySettings } from './settings.js';

export interface Scenario {
  readonly name: string;
  readonly nodes: number;
  readonly chooseSettings: typeof defaultSettings;
  /** The only state in which Redis restarts with old or no data. Default: any state, in half of the runs. */
  readonly losesDataIn?: 'REDIS' | 'DRAINING' | 'POSTGRES';
  /** The only faults are deploys and outages of Redis, and the work is short and often has a `minHold`. */
  readonly isRoutine?: boolean;
  readonly noticesRestarts: boolean;
  readonly FailoverLeaseClass: typeof FailoverLease;
  readonly Postgres: typeof SimulatedPostgres;
  /** The number of runs in `THOROUGH=1 npm run test:all`. A mutation has to be detected within them. 0: too rare for a test. */
  readonly runs: number;
}

const correct = {
  nodes: 1,
  chooseSettings: hastySettings,
  noticesRestarts: true,
  FailoverLeaseClass: FailoverLease,
  Postgres: SimulatedPostgres,
};
const withDefaults = { ...correct, chooseSettings: defaultSettings };
const routine = { ...withDefaults, isRoutine: true };

/** The correct protocol. No run may violate an invariant. */
export const SCENARIOS: readonly Scenario[] = [
  { name: 'failover from one Redis', runs: 24, ...correct },
  { name: 'failover from three Redis nodes', runs: 12, ...correct, nodes: 3 },
  { name: 'failover with defaults from one Redis', runs: 24, ...withDefaults },
  { name: 'failover with defaults from three Redis nodes', runs: 12, ...withDefaults, nodes: 3 },
  { name: 'failover during deploys from one Redis', runs: 24, ...routine },
  { name: 'failover during deploys from three Redis nodes', runs: 12, ...routine, nodes: 3 },
];

/** Reports that there are no leases and locks on Redis to wait for. */
class WithoutDraining extends SimulatedPostgres {
  override sendReport(report: InstanceReport): FailoverRecord {
    const record = super.sendReport(report);
    return record.state === 'DRAINING' ? { ...record, leaseMs: 0, ttlMs: 0 } : record;
  }
}

/** Changes the state as soon as one instance has confirmed that it has no locks only on Redis. */
class WithoutConfirmationOfAll extends SimulatedPostgres {
  protected override isDrained(): boolean {
    return true;
  }
}

/** Ignores instances that have not reported recently, although they can have locks. */
class WithEarlyRemoval extends SimulatedPostgres {
  protected override isDrained(instance: RegisteredInstance, epoch: number): boolean {
    return super.isDrained(instance, epoch) || instance.countsUntil <= this.nowMs;
  }
}

/** Lets instances confirm without taking their locks. */
class WithoutReservedLocks extends SimulatedPostgres {
  override reserve(): boolean {
    return true;
  }
}

class WithoutFailoverLease extends FailoverLease {
  override get mayRenewOnRedis(): boolean {
    return true;
  }
}

class WithoutConfirmation extends FailoverLease {
  override isGrantValid(): boolean {
    return true;
  }
}

class WithEarlyMigration extends FailoverLease {
  override get mayMigrate(): boolean {
    return this.record?.state === 'DRAINING';
  }
}

class WithoutPostgresOnlyLocks extends SimulatedPostgres {
  protected override get hasPostgresOnlyLocks(): boolean {
    return false;
  }
}

class WithoutTokenCeiling extends SimulatedPostgres {
  protected override nextToken(last: number): number {
    return last + 1;
  }
}

class WithoutTokenFloor extends SimulatedPostgres {
  protected override nextTokenFloor(): number {
    return 0;
  }
}

class WithoutTokenLead extends SimulatedPostgres {
  protected override nextTokenLead(): number {
    return 0;
  }
}

class WithoutCompletedWork extends SimulatedPostgres {
  override rememberDone(): void {}
}

/** Each instance knows only the Redis servers of its own locks. */
class WithoutServersOfOthers extends SimulatedPostgres {
  override registerServers(): RedisIdentity[] {
    return [];
  }
}

class WithoutKeptKeys extends SimulatedPostgres {
  override listKeptKeys(): string[] {
    return [];
  }
}

/** The protocol with one rule missing. Some runs must violate an invariant, or the simulation is useless. */
export const MUTATIONS: readonly Scenario[] = [
  { name: 'failover without waiting for leases and locks', runs: 100, ...correct, Postgres: WithoutDraining },
  {
    name: 'failover without a confirmation of all instances',
    runs: 100,
    ...correct,
    Postgres: WithoutConfirmationOfAll,
  },
  { name: 'failover without instances that are silent', runs: 100, ...correct, Postgres: WithEarlyRemoval },
  {
    name: 'failover without taking locks before the confirmation',
    runs: 100,
    ...correct,
    Postgres: WithoutReservedLocks,
  },
  { name: 'failover without a lease', runs: 100, ...correct, FailoverLeaseClass: WithoutFailoverLease },
  { name: 'failover without confirming grants', runs: 100, ...correct, FailoverLeaseClass: WithoutConfirmation },
  { name: 'failover with early migration of locks', runs: 0, ...correct, FailoverLeaseClass: WithEarlyMigration },
  { name: 'return despite locks only in Postgres', runs: 100, ...correct, Postgres: WithoutPostgresOnlyLocks },
  { name: 'failover without token ceiling', runs: 100, ...correct, Postgres: WithoutTokenCeiling },
  { name: 'failover without token floor', runs: 100, ...correct, Postgres: WithoutTokenFloor },
  { name: 'failover without token lead', runs: 500, ...correct, Postgres: WithoutTokenLead },
  { name: 'failover with completed work only on Redis', runs: 100, ...correct, Postgres: WithoutCompletedWork },
  { name: 'failover without the servers of others', runs: 100, ...withDefaults, Postgres: WithoutServersOfOthers },
  { name: 'failover without the minHold of stopped instances', runs: 100, ...routine, Postgres: WithoutKeptKeys },
  ...(['REDIS', 'DRAINING', 'POSTGRES'] as const).map((losesDataIn) => ({
    name: `failover that misses a restart in ${losesDataIn}`,
    runs: 100,
    ...withDefaults,
    losesDataIn,
    noticesRestarts: false,
  })),
];
