import { describe, expect, it, jest } from '@jest/globals';
import { LockUnavailableError } from '../../../../lib/common/errors.js';
import type { Failure } from '../../../../lib/common/failure.js';
import type { FailoverOptions } from '../../../../lib/stores/failover/failover.options.js';
import type { PrimaryNode, RedisIdentity } from '../../../../lib/stores/fallback-store.js';
import type { AcquireResult } from '../../../../lib/stores/lock-store.js';
import { ManualRuntime } from '../../../../lib/testing/manual-runtime.js';
import { FailoverSetup, FallbackStandIn, LEASE_MS, PrimaryStandIn, TTL_MS, tokenOf } from './stand-ins.js';

const FIRST: RedisIdentity = { node: 'redis:6379', runId: 'run 1', dataId: 'data 1', keyspace: '0' };
const SECOND: RedisIdentity = { ...FIRST, runId: 'run 2', dataId: 'data 2' };
const THIRD: RedisIdentity = { ...FIRST, runId: 'run 3', dataId: 'data 3' };
const ALIAS = 'alias:6379';
const HOUR_MS = 3_600_000;

type FindDoubt = (node: PrimaryNode, isRenewal?: boolean) => Failure | undefined;

/** One node whose server can change. Like the real store, it fails while its replies are in doubt. */
class RestartingRedis extends PrimaryStandIn {
  server = FIRST;
  isDown = false;
  readonly identity = {
    present: undefined as RedisIdentity | undefined,
    read: async (): Promise<void> => void (this.identity.present = this.server),
    watch: (): Promise<void> => this.identity.read(),
  };
  #findDoubt: FindDoubt | undefined;

  screenReplies(findDoubt: FindDoubt): readonly PrimaryNode[] {
    this.#findDoubt = findDoubt;
    return [this];
  }

  /** Starts another server, which has lost these keys, and connects to it. */
  async restartAs(server: RedisIdentity, ...lostKeys: string[]): Promise<void> {
    this.server = server;
    for (const key of lostKeys) await this.forceRelease(key);
    await this.identity.read();
  }

  override async acquire(key: string, owner: string, ttlMs: number): Promise<AcquireResult> {
    this.#failIfInDoubt(key, false);
    return super.acquire(key, owner, ttlMs);
  }

  override async renew(key: string, owner: string, ttlMs: number): Promise<boolean> {
    this.#failIfInDoubt(key, true);
    return super.renew(key, owner, ttlMs);
  }

  #failIfInDoubt(key: string, isRenewal: boolean): void {
    const doubt = this.#findDoubt?.(this, isRenewal);
    if (doubt) throw new LockUnavailableError(key, [{ node: this.server.node, reason: doubt.reason }]);
  }
}

class RegisteringPostgres extends FallbackStandIn {
  /** What this instance has registered. */
  own: readonly RedisIdentity[] = [];
  /** What the other instances have registered. */
  others: readonly RedisIdentity[] = [];
  refusesRegistrations = false;

  async registerServers(_instance: string, servers: readonly RedisIdentity[]): Promise<readonly RedisIdentity[]> {
    if (this.refusesRegistrations) throw new Error('no answer');
    this.own = servers;
    return this.others;
  }

  async listKeptKeys(): Promise<readonly string[]> {
    const { keys } = await this.list({ prefix: '', limit: 100 });
    return keys.filter(({ released }) => released).map(({ key }) => key);
  }
}

class Instance extends FailoverSetup {
  declare readonly redis: RestartingRedis;
  declare readonly postgres: RegisteringPostgres;

  constructor(options: FailoverOptions = {}, runtime = new ManualRuntime()) {
    super(options, runtime, new RestartingRedis(runtime), new RegisteringPostgres(runtime));
  }

  static async holding(...keys: string[]): Promise<Instance> {
    const instance = new Instance();
    await instance.coordinator.start();
    for (const key of keys) tokenOf(await instance.store.acquire(key, 'holder', TTL_MS));
    return instance;
  }

  async report(): Promise<void> {
    await this.coordinator.refresh();
  }

  /** Makes an attempt, and releases the key again. */
  async attempt(key = 'k'): Promise<'granted' | 'refused' | 'unavailable'> {
    try {
      if (!(await this.store.acquire(key, 'rival', TTL_MS)).acquired) return 'refused';
    } catch (error) {
      if (error instanceof LockUnavailableError) return 'unavailable';
      throw error;
    }
    await this.store.release(key, 'rival');
    return 'granted';
  }
}

describe('A Redis server that may have forgotten locks', () => {
  it.each<[string, RedisIdentity]>([
    ['a restart without data', SECOND],
    ['a restart from a snapshot', { ...FIRST, runId: 'run 2' }],
    ['a flush', { ...FIRST, dataId: 'data 2' }],
    ['a restart that hides the run id', { ...SECOND, runId: undefined }],
  ])('grants no key after %s, until the locks of this instance have ended', async (_, server) => {
    const instance = await Instance.holding('k');
    const { store, redis, postgres } = instance;
    await redis.restartAs(server, 'k');
    expect(await instance.attempt()).toBe('unavailable');
    await instance.report();
    expect(await instance.attempt()).toBe('unavailable');
    expect(postgres.own).toMatchObject([FIRST]);
    await store.release('k', 'holder');
    await instance.report();
    expect(await instance.attempt()).toBe('granted');
    expect(postgres.own).toMatchObject([{ ...server, wasTrusted: true }]);
  });

  it('grants no key after an outage during which this instance has kept its lock', async () => {
    const instance = await Instance.holding('k');
    instance.redis.isDown = true;
    await instance.report();
    instance.redis.isDown = false;
    await instance.redis.restartAs(SECOND, 'k');
    await instance.report();
    expect(await instance.attempt()).toBe('unavailable');
  });

  it('grants keys again when a lock that was never released has expired', async () => {
    const instance = await Instance.holding('k');
    await instance.redis.restartAs(SECOND, 'k');
    await instance.runtime.advance(TTL_MS + LEASE_MS);
    expect(await instance.attempt()).toBe('granted');
  });

  it('does not end a lock that it has forgotten, so that the lock moves to PostgreSQL', async () => {
    const instance = await Instance.holding('k');
    await instance.redis.restartAs(SECOND, 'k');
    await instance.report();
    await expect(instance.store.renew('k', 'holder', TTL_MS)).rejects.toBeInstanceOf(LockUnavailableError);
    await instance.changeTo('DRAINING');
    await instance.changeTo('POSTGRES');
    expect(await instance.attempt()).toBe('refused');
  });

  it.each(['REDIS', 'BOTH'] as const)('grants no key while a grant from before is on its way in %s', async (state) => {
    const instance = await Instance.holding();
    const { store, redis, postgres, runtime } = instance;
    await instance.changeTo(state);
    let answer!: () => void;
    redis.gate = new Promise((resolve) => (answer = resolve));
    const granted = store.acquire('k', 'holder', TTL_MS);
    await runtime.advance(0);
    await redis.restartAs(SECOND, 'k');
    await instance.report();
    answer();
    tokenOf(await granted);
    expect(await instance.attempt('other')).toBe('unavailable');
    await store.release('k', 'holder');
    await instance.report();
    expect(await instance.attempt('other')).toBe('granted');
    expect(postgres.own).toMatchObject([SECOND]);
  });

  it('grants other keys once PostgreSQL has the `minHold` that it has forgotten', async () => {
    const instance = await Instance.holding('k');
    await instance.store.release('k', 'holder', HOUR_MS);
    await instance.redis.restartAs(SECOND, 'k');
    jest.spyOn(instance.postgres, 'acquire').mockRejectedValueOnce(new Error('no answer'));
    await instance.report();
    expect(await instance.attempt()).toBe('unavailable');
    await instance.report();
    expect([await instance.attempt(), await instance.attempt('other')]).toEqual(['refused', 'granted']);
  });

  it('grants no key while another instance relies on its predecessor', async () => {
    const instance = await Instance.holding();
    instance.postgres.others = [FIRST];
    await instance.redis.restartAs(SECOND);
    await instance.report();
    expect(await instance.attempt()).toBe('unavailable');
    // Otherwise the other instance would give up the locks that this server has forgotten.
    expect(instance.postgres.own).toMatchObject([{ ...SECOND, wasTrusted: false }]);
    instance.postgres.others = [SECOND];
    await instance.report();
    expect(await instance.attempt()).toBe('granted');
  });

  it('grants no key before it is registered', async () => {
    const instance = new Instance();
    instance.postgres.refusesRegistrations = true;
    await instance.coordinator.start();
    expect(await instance.attempt()).toBe('unavailable');
    instance.postgres.refusesRegistrations = false;
    await instance.report();
    expect(await instance.attempt()).toBe('granted');
  });

  it('grants no key before it is compared, if it was down when this instance started', async () => {
    const instance = new Instance();
    instance.redis.isDown = true;
    instance.postgres.others = [FIRST];
    await instance.coordinator.start();
    instance.redis.isDown = false;
    await instance.redis.restartAs(SECOND);
    expect(await instance.attempt()).toBe('unavailable');
  });

  it('grants no key on a new connection before it is identified', async () => {
    const instance = await Instance.holding();
    instance.redis.identity.present = undefined;
    expect(await instance.attempt()).toBe('unavailable');
    await instance.report();
    expect(await instance.attempt()).toBe('granted');
  });

  it("grants keys while PostgreSQL is unreachable: 'available'", async () => {
    const instance = new Instance({ policy: 'available' });
    await instance.coordinator.start();
    instance.postgres.downReason = 'no answer';
    await instance.redis.restartAs(SECOND);
    await instance.runtime.advance(LEASE_MS);
    expect(await instance.attempt()).toBe('granted');
  });
});

it('A Redis Cluster grants keys, although it has no single server to register', async () => {
  const runtime = new ManualRuntime();
  const redis = new RestartingRedis(runtime);
  const screenReplies = redis.screenReplies.bind(redis);
  redis.screenReplies = (findDoubt) => {
    screenReplies(findDoubt);
    return [];
  };
  const { store, coordinator } = new FailoverSetup({}, runtime, redis, new RegisteringPostgres(runtime));
  await coordinator.start();
  expect(await store.acquire('k', 'holder', TTL_MS)).toMatchObject({ acquired: true });
});

describe('The server that another instance has registered', () => {
  const [firstId, secondId] = ['run 1/data 1', 'run 2/data 2'];

  it.each<[string, RedisIdentity[], string]>([
    ['the same server', [FIRST], 'granted'],
    ['another database of the same server', [{ ...FIRST, dataId: 'data 2', keyspace: '1' }], 'granted'],
    ['the same data without a run id', [{ ...FIRST, runId: undefined }], 'granted'],
    ['a server of an unrelated node', [{ ...SECOND, node: ALIAS }], 'granted'],
    ['another server at the same address', [SECOND], 'unavailable'],
    ['a successor at another address', [{ ...SECOND, node: ALIAS, history: [firstId] }], 'unavailable'],
    [
      'another server at an address that a third instance links to this node',
      [
        { ...SECOND, node: ALIAS, history: [secondId] },
        { ...FIRST, node: ALIAS },
      ],
      'unavailable',
    ],
  ])('decides about an attempt if it is %s', async (_, others, outcome) => {
    const instance = new Instance();
    instance.postgres.others = others;
    await instance.coordinator.start();
    expect(await instance.attempt()).toBe(outcome);
  });

  it('is recognized at another address if this instance has used it before', async () => {
    const instance = await Instance.holding();
    instance.postgres.others = [{ ...FIRST, node: ALIAS }];
    await instance.redis.restartAs(SECOND);
    await instance.report();
    expect(await instance.attempt()).toBe('unavailable');
  });

  it('still counts after the instance that has linked it to this node has stopped', async () => {
    const instance = new Instance();
    const conflicting = { ...SECOND, node: ALIAS };
    instance.postgres.others = [conflicting, { ...FIRST, node: ALIAS }];
    await instance.coordinator.start();
    instance.postgres.others = [conflicting];
    await instance.report();
    expect(await instance.attempt()).toBe('unavailable');
  });

  it('is not blocked by an instance without locks that has lost the node', async () => {
    const instance = await Instance.holding();
    instance.redis.isDown = true;
    instance.postgres.others = [SECOND];
    instance.postgres.row = { ...instance.postgres.row, instances: { all: 3, down: 1, up: 2 } };
    await instance.runtime.advance(LEASE_MS);
    expect(instance.postgres.own).toEqual([]);
  });

  it.each<[string, (instance: Instance) => Promise<void>]>([
    ['after about a minute', ({ runtime }) => runtime.advance(60_000 + LEASE_MS)],
    ['after a change of the failover state', (instance) => instance.changeTo('REDIS')],
    [
      'as soon as an instance reports Redis as down',
      (instance) => {
        instance.postgres.row = { ...instance.postgres.row, instances: { all: 3, down: 1, up: 2 } };
        return instance.report();
      },
    ],
  ])('reveals a restart that a proxy has hidden %s', async (_, wait) => {
    const instance = await Instance.holding();
    const { store, redis, postgres } = instance;
    tokenOf(await store.acquire('k', 'holder', HOUR_MS));
    await redis.forceRelease('k');
    redis.server = SECOND;
    postgres.others = [SECOND];
    await wait(instance);
    expect(await instance.attempt()).toBe('unavailable');
    await store.release('k', 'holder');
    await instance.report();
    expect(await instance.attempt()).toBe('granted');
    expect(postgres.own).toMatchObject([SECOND]);
  });
});

describe('A holder whose Redis server has restarted', () => {
  it.each<[string, Partial<RegisteringPostgres>, string[]]>([
    ['another instance grants locks on the new server', { others: [{ ...SECOND, wasTrusted: true }] }, ['taken']],
    ['another instance waits for this one', { others: [{ ...SECOND, wasTrusted: false }] }, []],
    ['another instance relies on the old server too', { others: [{ ...FIRST, wasTrusted: true }] }, []],
  ])('loses a forgotten lock at once only if its key is unprotected: %s', async (_, registrations, expected) => {
    const instance = await Instance.holding('k');
    const losses: unknown[] = [];
    instance.store.onLoss('k', 'holder', (...reason: unknown[]) => void losses.push(...reason));
    Object.assign(instance.postgres, registrations);
    await instance.redis.restartAs(SECOND, 'k');
    await instance.report();
    expect(losses).toEqual(expected);
    expect(await instance.attempt()).toBe('unavailable');
  });

  it('keeps reporting if the new server is unreachable for a moment', async () => {
    const instance = await Instance.holding('k');
    const { redis, postgres, coordinator } = instance;
    await redis.restartAs(SECOND);
    await instance.report();
    postgres.others = [{ ...SECOND, wasTrusted: true }];
    redis.isDown = true;
    await instance.report();
    redis.isDown = false;
    await expect(coordinator.refresh()).resolves.toMatchObject({ state: 'REDIS' });
    expect(await instance.store.renew('k', 'holder', TTL_MS)).toBe(true);
  });

  /** The new server has the lock `k`, and another instance has missed the restart. */
  async function bypassed(): Promise<{ instance: Instance; lost: () => void }> {
    const instance = await Instance.holding('k');
    const lost = jest.fn();
    instance.store.onLoss('k', 'holder', lost);
    instance.postgres.others = [{ ...SECOND, wasTrusted: true }];
    await instance.redis.restartAs(SECOND);
    await instance.report();
    return { instance, lost };
  }

  it('keeps a lock that the new server confirms, and then gets other keys there', async () => {
    const { instance, lost } = await bypassed();
    await instance.report();
    expect([await instance.attempt(), await instance.attempt('other')]).toEqual(['refused', 'granted']);
    expect(lost).not.toHaveBeenCalled();
  });

  it('is protected again if that server restarts as well', async () => {
    const { instance, lost } = await bypassed();
    instance.postgres.others = [];
    await instance.redis.restartAs(THIRD, 'k');
    await instance.report();
    expect(await instance.attempt()).toBe('unavailable');
    await expect(instance.store.renew('k', 'holder', TTL_MS)).rejects.toBeInstanceOf(LockUnavailableError);
    expect(lost).not.toHaveBeenCalled();
  });
});
