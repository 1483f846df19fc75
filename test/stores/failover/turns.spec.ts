import { afterAll, afterEach, beforeAll, describe, expect, it, jest } from '@jest/globals';
import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import pg from 'pg';
import { DeferredStore } from '../../../lib/locks/deferred-store.js';
import { LockManager } from '../../../lib/manager/lock-manager.js';
import type { AcquireResult, FailoverState } from '../../../lib/stores/lock-store.js';
import { eventually } from '../../support/eventually.js';
import { onTestFinished } from '../../support/on-test-finished.js';
import { startRedisNodes, stopAll, type RedisServer } from '../../support/servers/redis-server.js';
import { PostgresLab } from '../postgres/postgres-lab.js';
import { changeTo, Instance, TTL_MS } from './instances.js';

const WAITING = { wait: '2m' } as const;

let lab: PostgresLab;
let nodes: RedisServer[];
let key: string;
beforeAll(async () => void ([lab, nodes] = await Promise.all([PostgresLab.start(), startRedisNodes(3)])), 120_000);
afterAll(() => Promise.all([lab.stop(), stopAll(nodes)]));
afterEach(async () => {
  await lab.endTest();
  await writeState('REDIS');
});

/** Changes the state without telling any instance. */
const writeState = (state: FailoverState) =>
  lab.rows('update distributed_lock_failover set state = $1, epoch = epoch + 1', [state]);

async function start(count: number, state: FailoverState, nodeCount = 3): Promise<[Instance, ...Instance[]]> {
  key = randomUUID();
  const instances: Instance[] = [];
  while (instances.length < count) instances.push(await Instance.start(lab, nodes.slice(0, nodeCount), randomUUID()));
  await writeState(state);
  for (const { coordinator } of instances) await coordinator.refresh();
  return instances as [Instance];
}

/** Releases the lock of `hold` together with an attempt of the owner `next`. */
async function passOn({ store }: Instance): Promise<AcquireResult> {
  let next!: Promise<AcquireResult>;
  const acquireNext = (): void => {
    next = store.acquire(key, 'next', TTL_MS);
    next.catch(() => undefined); // the caller gets the error after the release
  };
  expect(await store.release(key, 'owner', 0, { acquireNext })).toBe(true);
  return next;
}

const expectNoLockOrMark = () => eventually(async () => expect(await lab.advisoryLocks()).toBe(0));

describe('With a fallback, a turn', () => {
  it.each(['REDIS', 'POSTGRES', 'BOTH'] as const)('in %s is reported once, and counts who waits', async (state) => {
    const [holder, ...others] = await start(3, state);
    const token = await holder.hold(key);
    const onReported = jest.fn();
    const stops: (() => void)[] = [];
    for (const { store } of others) {
      await new Promise<void>((resolve) => stops.push(store.onRelease(key, resolve, undefined, onReported)));
      expect(await store.acquire(key, 'waiter', TTL_MS, {})).toMatchObject({ acquired: false });
    }
    expect(((await passOn(holder)) as { fencingToken: number }).fencingToken).toBeGreaterThan(token);
    const othersWait = jest.fn();
    expect(await holder.store.release(key, 'next', 0, { othersWait, needsCount: true })).toBe(true);
    expect(othersWait.mock.calls).toEqual([[2]]);
    for (const { store } of others) await store.checkHealth();
    await eventually(() => expect(onReported).toHaveBeenCalledTimes(2));
    for (const stop of stops) stop();
    await expectNoLockOrMark();
  });

  it('passes many keys on with one query, and their marks with them', async () => {
    const [instance] = await start(1, 'POSTGRES');
    const { store, coordinator } = instance;
    const keys = Array.from({ length: 20 }, (_, index) => `${key}:${index}`);
    await Promise.all(keys.map((each) => instance.hold(each)));
    const query = jest.spyOn(pg.Client.prototype, 'query');
    onTestFinished(() => query.mockRestore());
    const next: Promise<number>[] = [];
    await Promise.all(
      keys.map((each) => store.release(each, 'owner', 0, { acquireNext: () => next.push(instance.hold(each)) })),
    );
    await Promise.all(next);
    const names = query.mock.calls.map(([config]) => (config as { name?: string }).name ?? '');
    expect(names.filter((name) => /acquire|release|pass_on/.test(name))).toEqual(['lock_pass_on_in_state_many']);

    await changeTo('BOTH', instance);
    await Promise.all(keys.slice(1).map((each) => store.release(each, 'owner')));
    expect(await coordinator.refresh()).toMatchObject({ state: 'BOTH' });
    await store.release(keys[0]!, 'owner');
    await changeTo('REDIS', instance);
  });

  describe.each([true, false])('follows a change of state (known to the instance: %s)', (isKnown) => {
    it.each([
      { from: 'POSTGRES', to: 'BOTH', locksAndMarks: 1 },
      { from: 'BOTH', to: 'POSTGRES', locksAndMarks: 2 },
      { from: 'BOTH', to: 'REDIS', locksAndMarks: 0 },
    ] as const)('from $from to $to', async ({ from, to, locksAndMarks }) => {
      const [instance] = await start(1, from);
      await instance.hold(key);
      await writeState(to);
      if (isKnown) await instance.coordinator.refresh();
      expect(await passOn(instance)).toMatchObject({ acquired: true });
      await eventually(async () => expect(await lab.advisoryLocks()).toBe(locksAndMarks));
      await instance.store.release(key, 'next');
      await expectNoLockOrMark();
    });
  });

  it('leaves neither its lock nor its mark if a locked table fails the next attempt', async () => {
    const connect = jest.spyOn(pg.Client.prototype, 'connect');
    onTestFinished(() => connect.mockRestore());
    const [instance] = await start(1, 'POSTGRES');
    await instance.hold(key);
    await (connect.mock.contexts[0] as pg.Client).query("set lock_timeout = '50ms'");
    const admin = await lab.admin.connect();
    await admin.query('begin; lock table distributed_lock_fence');
    await expect(passOn(instance).finally(() => admin.release(true))).rejects.toMatchObject({
      name: 'LockUnavailableError',
    });
    await expectNoLockOrMark();
  });
});

describe('With a fallback, calls that wait', () => {
  /** Like the module, which opens its store on demand. */
  const managerOf = ({ store }: Instance) => new LockManager(new DeferredStore(async () => store).view);

  it.each([
    ['REDIS', 1],
    ['REDIS', 3],
    ['POSTGRES', 3],
    ['BOTH', 3],
  ] as const)('in %s on %i nodes report each release before the next grant', async (state, nodeCount) => {
    const locks = managerOf((await start(1, state, nodeCount))[0]);
    const events: string[] = [];
    for (const name of ['granted', 'released'] as const) locks.on(name, () => void events.push(name));
    const calls = Array.from({ length: 20 }, () => locks.withLock(key, WAITING, () => sleep(5)));
    await Promise.all(calls);
    expect(events).toEqual(calls.flatMap(() => ['granted', 'released']));
  });

  it('change between the queue of one Redis and turns on PostgreSQL', async () => {
    const instances = await start(2, 'REDIS', 1);
    const [holder, waiter] = instances.map(managerOf) as [LockManager, LockManager];
    const { store } = instances[1]!;
    const acquire = store.acquire.bind(store);
    let joinsQueue: boolean | undefined;
    store.acquire = (...args) => {
      joinsQueue = args[3]?.joinsQueue;
      return acquire(...args);
    };
    const held = await holder.acquire(key);
    const waiting = waiter.acquire(key, WAITING);
    for (const state of ['REDIS', 'POSTGRES', 'REDIS'] as const) {
      await changeTo(state, ...instances);
      await eventually(() => expect(joinsQueue).toBe(state === 'REDIS'));
      if (joinsQueue) await eventually(async () => expect(await holder.inspect(key)).toMatchObject({ waiters: 1 }));
    }
    await held.release();
    expect(await (await waiting).release()).toBe(true);
  });

  it.each([1, 3])(
    'share a busy key on %i nodes through a failover and back, with each kind of option',
    async (nodeCount) => {
      const instances = await start(3, 'REDIS', nodeCount);
      const served = new Set<string>();
      const tokens: number[] = [];
      let holders = 0;
      let isOver = false;
      const callers = instances.map(managerOf).flatMap((locks, index) =>
        ['plain', 'once', 'minHold', 'several keys'].map(async (kind) => {
          const keys = kind === 'several keys' ? [key, `${key}:other`] : key;
          for (;;) {
            if (isOver) return;
            const options = {
              ...WAITING,
              minHold: kind === 'minHold' ? 0.01 : 0,
              ...(kind === 'once' && { once: randomUUID(), rememberFor: '1d' }),
            };
            await locks.withLock(keys, options, async ({ fencingToken }) => {
              expect(++holders).toBe(1);
              tokens.push(fencingToken);
              served.add(`${kind} ${index}`);
              await sleep(2);
              holders--;
            });
          }
        }),
      );
      const changeStates = async (): Promise<void> => {
        for (const state of ['REDIS', 'POSTGRES', 'REDIS'] as const) {
          await changeTo(state, ...instances);
          served.clear();
          await eventually(() => expect(served.size).toBe(callers.length));
        }
      };
      await Promise.all([changeStates().finally(() => (isOver = true)), ...callers]);
      expect(tokens).toEqual([...new Set(tokens)].sort((one, other) => one - other));
    },
  );
});
