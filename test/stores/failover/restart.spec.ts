import { afterAll, afterEach, beforeAll, describe, expect, it, jest } from '@jest/globals';
import { Redis } from 'ioredis';
import { connectRedis } from '../../../lib/stores/redis/connect-redis.js';
import { eventually } from '../../support/eventually.js';
import { RedisServer, type RedisServerOptions } from '../../support/servers/redis-server.js';
import { PostgresLab } from '../postgres/postgres-lab.js';
import { changeTo, Instance, LEASE_MS, TTL_MS } from './instances.js';

const FORGOTTEN = 'may have forgotten locks';

let lab: PostgresLab;

beforeAll(async () => void (lab = await PostgresLab.start()), 60_000);
afterEach(async () => {
  await lab.endTest();
  await lab.admin.query('truncate distributed_lock_failover, distributed_lock_instance, distributed_lock_fence');
});
afterAll(() => lab.stop());

async function startRedis(options?: RedisServerOptions): Promise<RedisServer> {
  const server = await RedisServer.start(options);
  lab.onEnd(() => server.stop());
  return server;
}

async function command({ port }: RedisServer, name: string, ...args: string[]): Promise<void> {
  const client = new Redis(port, '127.0.0.1', { enableReadyCheck: false });
  await client.call(name, ...args).finally(() => client.disconnect());
}

/** Waits until each instance is connected to a new server, and has reported since. */
async function noticeRestart(...instances: Instance[]): Promise<void> {
  for (const { store, coordinator } of instances) {
    await eventually(async () => {
      const { nodes } = await store.checkHealth();
      expect(nodes.filter(({ reason }) => reason?.includes(FORGOTTEN))).toHaveLength(1);
    });
    await coordinator.refresh();
  }
}

async function report(...instances: Instance[]): Promise<void> {
  for (const { coordinator } of instances) await coordinator.refresh();
}

async function refuseRegistrations(): Promise<void> {
  await lab.admin.query('alter table distributed_lock_fence add constraint refusal check (false) not valid');
  lab.onEnd(() => lab.admin.query('alter table distributed_lock_fence drop constraint refusal'));
}

/** Makes the last reports so much older. */
async function ageReports(minutes: number): Promise<void> {
  await lab.admin.query("update distributed_lock_instance set seen_at = seen_at - $1 * interval '1 min'", [minutes]);
}

const attempt = ({ store }: Instance, key = 'held') => store.acquire(key, 'second', TTL_MS);

describe('With a fallback, a Redis that has restarted', () => {
  it.each([
    { kind: 'without data', args: [], hasSnapshot: false },
    { kind: 'from a snapshot', args: [], hasSnapshot: true },
    { kind: 'without data or INFO', args: ['--user', 'default', 'on', 'nopass', '~*', '&*', '+@all', '-info'] },
  ])('$kind decides nothing until it has the held locks again', async ({ args, hasSnapshot }) => {
    const redis = await startRedis({ args });
    const [holder, other] = [await Instance.start(lab, redis, 'a'), await Instance.start(lab, redis, 'b')];
    if (hasSnapshot) await command(redis, 'SAVE');
    await holder.hold('held');
    await redis.restart();
    await noticeRestart(holder, other);
    const newcomer = await Instance.start(lab, redis, 'c');

    await expect(attempt(other)).rejects.toThrow(FORGOTTEN);
    await expect(attempt(newcomer)).rejects.toThrow(FORGOTTEN);
    // A refusal would end the lock.
    await expect(holder.store.renew('held', 'owner', TTL_MS)).rejects.toThrow(FORGOTTEN);

    await changeTo('POSTGRES', holder, other, newcomer);
    expect(await attempt(other)).toMatchObject({ acquired: false });
    await other.nextToken('free');
    expect(await holder.store.renew('held', 'owner', TTL_MS)).toBe(true);
    await changeTo('BOTH', holder, other, newcomer);
    expect(await holder.store.renew('held', 'owner', TTL_MS)).toBe(true);
    await changeTo('REDIS', holder, other, newcomer);
    expect(await attempt(other)).toMatchObject({ acquired: false });
    await other.nextToken('free');
  });

  it.each(['DRAINING', 'POSTGRES'] as const)('during %s grants no key of a holder that is frozen', async (state) => {
    const redis = await startRedis();
    const [holder, other] = [await Instance.start(lab, redis, 'a'), await Instance.start(lab, redis, 'b')];
    await holder.hold('held');
    if (state === 'POSTGRES') await changeTo(state, holder, other);
    await lab.admin.query('update distributed_lock_failover set state = $1, epoch = epoch + 1', [state]);
    await redis.restart();
    await noticeRestart(other);
    // Even if the others wrongly report that Redis works.
    await lab.admin.query("update distributed_lock_instance set redis = 'up'");
    await changeTo('REDIS', other);
    await expect(attempt(other)).rejects.toThrow(FORGOTTEN);
  });

  it.each(['REDIS', 'DRAINING'])('shows no held key as free, and no former holder, in the state %s', async (state) => {
    const redis = await startRedis();
    const [holder, other] = [await Instance.start(lab, redis, 'a'), await Instance.start(lab, redis, 'b')];
    await holder.hold('released');
    await command(redis, 'SAVE');
    await holder.store.release('released', 'owner');
    await holder.hold('held');
    await lab.admin.query('update distributed_lock_failover set state = $1, epoch = epoch + 1', [state]);
    await redis.restart();
    await noticeRestart(other);

    const withoutAdvice = /may have forgotten locks .*repaired\)\.$/;
    await expect(other.store.inspect('held')).rejects.toThrow(withoutAdvice);
    await expect(other.store.inspect('released')).rejects.toThrow(withoutAdvice);
    await expect(other.store.forceRelease!('held')).rejects.toThrow(withoutAdvice);
    await expect(other.store.list!({ prefix: 'held', limit: 10, cursor: 'r' })).rejects.toThrow(withoutAdvice);
  });

  it('grants no key that minHold keeps, and needs no failover for that', async () => {
    const redis = await startRedis();
    const [holder, other] = [await Instance.start(lab, redis, 'a'), await Instance.start(lab, redis, 'b')];
    await holder.hold('held');
    await holder.store.release('held', 'owner', TTL_MS);
    await redis.restart();
    await noticeRestart(other);
    await expect(attempt(other)).rejects.toThrow(FORGOTTEN);
    await noticeRestart(holder);
    await report(other);
    expect(await attempt(other)).toMatchObject({ acquired: false, released: true });
    await other.nextToken('free');
    expect(other.lease.record?.epoch).toBe(1);
  });

  it('confirms no batch of renewals from its snapshot', async () => {
    const redis = await startRedis();
    const holder = await Instance.start(lab, redis, 'a');
    const keys = ['one', 'two'];
    for (const key of keys) await holder.hold(key);
    await command(redis, 'SAVE');
    await redis.restart();
    // Without a report, which would take the locks out of the batch.
    await eventually(() => expect(attempt(holder, 'free')).rejects.toThrow(FORGOTTEN));
    const outcome = new Promise((renewalAnswered, renewalFailed) => {
      const request = { owner: 'owner', renewals: 0, hasEnded: false, renewalAnswered, renewalFailed };
      holder.store.renewMany(
        keys.map((key) => ({ key, ...request })),
        TTL_MS,
      );
    });
    await expect(outcome).rejects.toThrow(FORGOTTEN);
  });

  it('grants nothing to a new instance that could not compare its server with those of the others', async () => {
    const redis = await startRedis();
    await (await Instance.start(lab, redis, 'a')).hold('held');
    await redis.restart();
    await refuseRegistrations();
    await expect(attempt(await Instance.start(lab, redis, 'b'))).rejects.toThrow('is not registered in PostgreSQL yet');
  });

  it('counts without a failover once the earlier locks have ended', async () => {
    const redis = await startRedis();
    const [holder, other] = [await Instance.start(lab, redis, 'a'), await Instance.start(lab, redis, 'b')];
    await holder.hold('held');
    await redis.restart();
    await noticeRestart(holder, other);
    await expect(holder.store.release('held', 'owner')).rejects.toThrow(FORGOTTEN);
    await report(holder, other);
    expect(await attempt(other)).toMatchObject({ acquired: true });
    expect(other.lease.record?.epoch).toBe(1);
  });

  it('counts at once for a new instance if the earlier ones have been silent for a lease and a ttl', async () => {
    const redis = await startRedis();
    await (await Instance.start(lab, redis, 'a')).hold('held');
    await redis.restart();
    await ageReports(20);
    await expect(attempt(await Instance.start(lab, redis, 'b'))).rejects.toThrow(FORGOTTEN);
    await ageReports(1);
    expect(await attempt(await Instance.start(lab, redis, 'c'))).toMatchObject({ acquired: true });
  });

  it('has no vote among three nodes until the locks have been renewed on the others', async () => {
    const nodes = await Promise.all([startRedis(), startRedis(), startRedis()]);
    const [holder, other] = [await Instance.start(lab, nodes, 'a'), await Instance.start(lab, nodes, 'b')];
    await holder.hold('held');
    await nodes[0].restart();
    await noticeRestart(holder, other);
    await other.nextToken('free');
    expect(await other.store.checkHealth()).toMatchObject({ status: 'degraded' });

    expect(await holder.store.renew('held', 'owner', TTL_MS)).toBe(true);
    await report(holder, other);
    expect(await other.store.checkHealth()).toMatchObject({ status: 'up' });
  });
});

describe('With a fallback, the minHold of an instance that has shut down', () => {
  async function startKeeper(redis: RedisServer, key = 'held'): Promise<Instance> {
    const keeper = await Instance.start(lab, redis, 'keeper');
    await keeper.hold(key);
    await keeper.store.release(key, 'owner', TTL_MS);
    return keeper;
  }

  /** Returns the only instance after all have stopped and Redis has lost its data. */
  async function restartAll(key?: string): Promise<Instance> {
    const redis = await startRedis();
    await (await startKeeper(redis, key)).store.close();
    await redis.restart();
    return Instance.start(lab, redis, 'newcomer');
  }

  it.each(['before', 'after'])('%s a restart of Redis stays in force, and stops no other key', async (order) => {
    const redis = await startRedis();
    const [keeper, other] = [await startKeeper(redis), await Instance.start(lab, redis, 'other')];
    if (order === 'before') await keeper.store.close();
    await redis.restart();
    await noticeRestart(other);
    if (order === 'after') await keeper.store.close();
    await report(other);

    expect(await attempt(other)).toMatchObject({ acquired: false, released: true });
    const { remainingMs } = await other.store.inspect('held');
    expect(remainingMs).toBeGreaterThan(TTL_MS / 2);
    await other.nextToken('free');
    expect(other.lease.record?.epoch).toBe(1);
  });

  it.each(['held', 'null \0'])('keeps the key %j if no instance has seen the restart', async (key) => {
    expect(await attempt(await restartAll(key), key)).toMatchObject({ acquired: false, released: true });
  });

  it('is shown once after a restart, before and after Redis has it again', async () => {
    const instance = await restartAll();
    await instance.hold('held too');
    const listKeys = async (cursor?: string): Promise<string[]> => {
      const page = await instance.store.list!({ prefix: 'held', limit: 10, ...(cursor ? { cursor } : {}) });
      return [...page.keys.map(({ key }) => key), ...(page.cursor ? await listKeys(page.cursor) : [])];
    };
    const before = await instance.store.inspect('held');
    expect(before).toMatchObject({ locked: true, released: true });
    expect(await listKeys()).toEqual(['held', 'held too']);
    await attempt(instance);
    expect(await instance.store.inspect('held')).toMatchObject({ owner: before.owner! });
    expect(await listKeys()).toEqual(['held', 'held too']);
  });

  it('does not come back with a restart after a forced release', async () => {
    const redis = await startRedis();
    await (await startKeeper(redis)).store.close();
    const operator = await Instance.start(lab, redis, 'operator');
    expect(await operator.store.forceRelease!('held', 'owner')).toBe(true);
    await operator.store.close();
    await redis.restart();
    expect(await attempt(await Instance.start(lab, redis, 'newcomer'))).toMatchObject({ acquired: true });
  });

  it('ends with a forced release after a restart', async () => {
    const instance = await restartAll();
    expect(await instance.store.forceRelease!('held')).toBe(true);
    expect(await attempt(instance)).toMatchObject({ acquired: true });
  });

  it('ends with a forced release of the owner that is shown, and of no other', async () => {
    const instance = await restartAll();
    await attempt(instance);
    const { owner } = await instance.store.inspect('held');
    expect(await instance.store.forceRelease!('held', 'stranger')).toBe(false);
    expect(await instance.store.forceRelease!('held', owner)).toBe(true);
    expect(await attempt(instance)).toMatchObject({ acquired: true });
  });

  it('does not come back with a deploy after a forced release', async () => {
    const redis = await startRedis();
    const keeper = await startKeeper(redis);
    await (
      await Instance.start(lab, redis, 'operator')
    ).store.forceRelease!('held');
    await keeper.store.close();
    expect(await attempt(await Instance.start(lab, redis, 'newcomer'))).toMatchObject({ acquired: true });
  });
});

it.each([
  ['from a snapshot', 'needs no', true],
  ['without data', 'has a', false],
])('With a fallback, a Redis that restarts %s %s quarantine by default', async (_, __, hasSnapshot) => {
  const redis = await startRedis();
  const instance = await Instance.start(lab, redis, 'a', {});
  if (hasSnapshot) await command(redis, 'SAVE');
  await instance.hold('held');
  await redis.restart();
  await noticeRestart(instance);
  await expect(attempt(instance)).rejects.toThrow(FORGOTTEN);
  const observer = await connectRedis({ nodes: [redis.url], ttlMs: TTL_MS, nodeTimeout: '20s', readOnly: true });
  lab.onEnd(() => observer.close());
  expect((await observer.checkHealth()).nodes).toMatchObject([{ state: hasSnapshot ? 'up' : 'quarantine' }]);
});

it('With a fallback, a new connection to the same Redis interrupts no lock', async () => {
  const redis = await startRedis();
  const instance = await Instance.start(lab, redis, 'a');
  await instance.hold('held');
  await command(redis, 'CLIENT', 'KILL', 'TYPE', 'normal');
  await eventually(() => instance.nextToken('free'));
  expect(await instance.store.renew('held', 'owner', TTL_MS)).toBe(true);
});

describe('With a fallback, a long ttl', () => {
  const DAY_MS = 86_400_000;

  it.each(['held', 'released'])('of a crashed instance counts only if its lock was still held: %s', async (state) => {
    const redis = await startRedis();
    const crashed = await Instance.start(lab, redis, 'crashed');
    await crashed.hold('held', DAY_MS);
    if (state === 'released') await crashed.store.release('held', 'owner');
    crashed.aheadMs.monotonic += LEASE_MS;
    await report(crashed);
    await redis.restart();
    await ageReports(21);
    const result = attempt(await Instance.start(lab, redis, 'newcomer'));
    if (state === 'held') await expect(result).rejects.toThrow(FORGOTTEN);
    else expect(await result).toMatchObject({ acquired: true });
  });

  it('is refused while it can not be registered, and other locks go on', async () => {
    const instance = await Instance.start(lab, await startRedis(), 'a');
    await refuseRegistrations();
    await expect(instance.hold('long', DAY_MS)).rejects.toThrow(/the ttl can't be registered .*refusal/);
    await instance.hold('usual');
  });

  it('costs no further report while it is in steady use', async () => {
    const instance = await Instance.start(lab, await startRedis(), 'a');
    await instance.hold('first', DAY_MS);
    await instance.store.release('first', 'owner');
    await report(instance, instance);
    const refresh = jest.spyOn(instance.coordinator, 'refresh');
    await instance.hold('second', DAY_MS);
    expect(refresh).not.toHaveBeenCalled();
  });
});

describe('With a fallback, an instance with another name for Redis', () => {
  const byName = ({ port }: RedisServer) => ({ url: `redis://localhost:${port}` });

  it('notices a restart, and so does its successor', async () => {
    const redis = await startRedis();
    const [holder, other] = [await Instance.start(lab, redis, 'a'), await Instance.start(lab, byName(redis), 'b')];
    await holder.hold('held');
    await redis.restart();
    await noticeRestart(other);
    await expect(attempt(other)).rejects.toThrow(FORGOTTEN);
    const successor = await Instance.start(lab, byName(redis), 'c');
    await other.store.close();
    await report(successor);
    await expect(attempt(successor)).rejects.toThrow(FORGOTTEN);
  });

  it('notices a restart before its own start, if the holder has', async () => {
    const redis = await startRedis();
    const holder = await Instance.start(lab, redis, 'a');
    await holder.hold('held');
    await redis.restart();
    await noticeRestart(holder);
    await expect(attempt(await Instance.start(lab, byName(redis), 'b'))).rejects.toThrow(FORGOTTEN);
  });

  it('that misses a restart ends the forgotten locks of the holder, and no others', async () => {
    const redis = await startRedis();
    const holder = await Instance.start(lab, redis, 'a');
    await holder.hold('saved');
    await command(redis, 'SAVE');
    await holder.hold('held');
    const lost: string[] = [];
    for (const key of ['saved', 'held']) holder.store.onLoss(key, 'owner', () => lost.push(key));
    await redis.restart();
    await (await Instance.start(lab, byName(redis), 'b')).nextToken('held');
    await noticeRestart(holder);
    expect(lost).toEqual(['held']);
    expect(await holder.store.renew('saved', 'owner', TTL_MS)).toBe(true);
  });
});

it('With a fallback, other databases and prefixes of one Redis are no restart', async () => {
  const { url } = await startRedis();
  for (const [index, address] of [{ url }, { url: `${url}/1` }, { url, keyPrefix: 'app:' }].entries()) {
    expect(await attempt(await Instance.start(lab, address, `app ${index}`))).toMatchObject({ acquired: true });
  }
});

it('With a fallback, an instance with another database or prefix notices a restart', async () => {
  const redis = await startRedis();
  const { url } = redis;
  await (await Instance.start(lab, redis, 'holder')).hold('held');
  await redis.restart();
  for (const [index, address] of [{ url: `${url}/1` }, { url, keyPrefix: 'app:' }].entries()) {
    await expect(attempt(await Instance.start(lab, address, `app ${index}`))).rejects.toThrow(FORGOTTEN);
  }
});

it('With a fallback, locks return to Redis during a minHold, and Redis gets that key', async () => {
  const redis = await startRedis();
  const [keeper, other] = [await Instance.start(lab, redis, 'a'), await Instance.start(lab, redis, 'b')];
  await changeTo('POSTGRES', keeper, other);
  for (const key of ['held', 'unasked']) {
    await keeper.hold(key);
    await keeper.store.release(key, 'owner', TTL_MS);
  }
  await changeTo('REDIS', keeper, other);
  expect(await attempt(other)).toMatchObject({ acquired: false });
  expect(await other.store.checkHealth()).toMatchObject({ status: 'up' });
  const alone = await connectRedis({ nodes: [redis.url], ttlMs: TTL_MS, log: () => undefined });
  lab.onEnd(() => alone.close());
  await eventually(async () => expect(await alone.inspect('unasked')).toMatchObject({ locked: true, released: true }));
});

it('With a fallback, a minHold outlasts an old session that has its key on PostgreSQL during the failover', async () => {
  const redis = await startRedis();
  const [keeper, other] = [await Instance.start(lab, redis, 'a'), await Instance.start(lab, redis, 'b')];
  // The server keeps the session of a broken connection, with its locks, until its timeout.
  const oldSession = await lab.open();
  expect(await oldSession.acquire('held', 'gone', TTL_MS)).toMatchObject({ acquired: true });
  await keeper.hold('held');
  await keeper.store.release('held', 'owner', TTL_MS);
  keeper.redis = other.redis = 'down';
  await report(keeper, other, keeper, other);
  await oldSession.close();
  await changeTo('POSTGRES', keeper, other);
  expect(await attempt(other)).toMatchObject({ acquired: false, released: true });
});

it('With a fallback, a minHold that was released by force delays no failover once the next lock has moved', async () => {
  const redis = await startRedis();
  const [keeper, next] = [await Instance.start(lab, redis, 'a'), await Instance.start(lab, redis, 'b')];
  await keeper.hold('held');
  await keeper.store.release('held', 'owner', TTL_MS);
  await next.store.forceRelease!('held');
  await next.hold('held');
  keeper.redis = next.redis = 'down';
  // The second report changes the state, so the next holder is the first to take the key on PostgreSQL.
  await report(keeper, next, next);
  await changeTo('POSTGRES', keeper, next);
  expect(await next.store.renew('held', 'owner', TTL_MS)).toBe(true);
});

it('With a fallback, an instance copies its minHold while its own outdated lock has the key', async () => {
  const redis = await startRedis();
  const [keeper, other] = [await Instance.start(lab, redis, 'a'), await Instance.start(lab, redis, 'b')];
  expect(await keeper.store.acquire('held', 'hung', TTL_MS)).toMatchObject({ acquired: true });
  await other.store.forceRelease!('held');
  await keeper.hold('held');
  await keeper.store.release('held', 'owner', TTL_MS);
  keeper.redis = other.redis = 'down';
  await changeTo('POSTGRES', keeper, other);
  await keeper.store.release('held', 'hung');
  expect(await attempt(other)).toMatchObject({ acquired: false, released: true });
});
