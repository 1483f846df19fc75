import 'reflect-metadata';
import { describe, expect, it, jest } from '@jest/globals';
import { Logger } from '@nestjs/common';
import { Cron } from '@nestjs/schedule';
import { LockManager, WithLock, type LockKey, type WithLockDecoratorOptions } from 'nestjs-fenced-lock';
import { withLocks } from 'nestjs-fenced-lock/testing';
import { toClaim } from '../../../lib/fencing/fence.js';
import { shortHash } from '../../../lib/jobs/job-identity.js';
import { toJob } from '../../../lib/nest/schedule/method-job.js';
import { lockedMethods } from '../../../lib/nest/locked-method.js';
import { DUE, jobClass, passUntil, setUpApplications, UTC } from '../../support/locks/job-application.js';
import { manualLocks } from '../../support/locks/manual-locks.js';
import type { MemoryStore } from '../../../lib/stores/memory.store.js';

Logger.overrideLogger(false);

const UUID = 'a3bb189e-8bf9-3888-9912-ace4e6543002';
const UPPER = UUID.toUpperCase();
const OBJECT_ID = '507f1f77bcf86cd799439011';
const ONCE = { once: 'pay', rememberFor: '1d' } as const;

function setUp() {
  const { locks, memory } = manualLocks();
  const methodWith = (key: LockKey<any[]>, options: WithLockDecoratorOptions = {}) => {
    class Orders {
      @WithLock(key, options)
      async pay(..._values: unknown[]): Promise<unknown> {
        return toClaim(LockManager.current()).resources;
      }
    }
    const orders = withLocks(new Orders(), locks);
    return orders.pay.bind(orders);
  };
  return { locks, memory, methodWith };
}

/** Leaves a marker as 0.9.5 has, which took the names as they were. */
async function markAsBefore(memory: MemoryStore, key: string, work: string): Promise<void> {
  await memory.acquire(key, 'earlier', 1000);
  await memory.markDone(key, 'earlier', work, 3_600_000);
  await memory.release(key, 'earlier');
}

describe('The same id', () => {
  it.each(['gid://shopify/Order/1042', '2027-01-05T03:00:00.000Z', 'report%20one.pdf'])(
    'is one key in a template and by hand: %s',
    async (id) => {
      const { locks, methodWith } = setUp();
      await locks.acquire(`order:${id}`);
      await expect(methodWith('order:{0}')(id)).rejects.toMatchObject({ code: 'LOCK_BUSY' });
    },
  );

  it.each([UUID, OBJECT_ID])('is one key in upper and lower case: %s', async (id) => {
    const { locks, methodWith } = setUp();
    const upper = id.toUpperCase();
    await locks.acquire([`ticket:${id}`, `seat:${id.replaceAll('-', '%2D')}-7`]);
    const calls = [
      () => locks.acquire(`ticket:${upper}`),
      () => methodWith('ticket:{0}')(upper),
      () => methodWith('seat:{0}-{1}')(upper, 7),
      () => methodWith((each: string) => [`ticket:${each}`])(upper),
    ];
    for (const call of calls) await expect(call()).rejects.toMatchObject({ code: 'LOCK_BUSY' });
    expect(await locks.isLocked(`ticket:${upper}`)).toBe(true);
    expect((await locks.list({ prefix: `ticket:${upper}` })).locks).toHaveLength(1);
  });

  it('is one `once` name in upper and lower case', async () => {
    const { locks } = setUp();
    const pay = (once: string) => locks.withLock('wallet', { ...ONCE, once }, () => 'paid');
    expect([await pay(UPPER), await pay(UUID), await locks.isDone('wallet', UPPER)]).toEqual(['paid', undefined, true]);
  });

  it.each(['video:aB3x', `hash:${OBJECT_ID.toUpperCase()}A`])('keeps its case in %s', async (key) => {
    expect((await setUp().locks.acquire(key)).key).toBe(key);
  });
});

describe('What is stored under a former spelling', () => {
  it.each<[LockKey<any[]>, string, string, string, string]>([
    ['order:{0}', 'pay', 'a:b', 'order:a%3Ab', 'pay'],
    [['order:{0}'], 'pay', 'a:b', 'order:a%3Ab', 'pay'],
    ['order:{0}', 'pay', UPPER, `order:${UPPER}`, 'pay'],
    [(id: string) => `order:${id}`, 'pay', UPPER, `order:${UPPER}`, 'pay'],
    ['orders', '{0}', '03:00', 'orders', '03%3A00'],
    [(id: string) => `order:${id}`, 'pay:{0}', `${UPPER}:1`, `order:${UPPER}:1`, `pay:${UPPER}%3A1`],
  ])('counts as done for the key %s and the name %s with %s', async (key, once, id, formerKey, formerName) => {
    const { memory, methodWith } = setUp();
    await markAsBefore(memory, formerKey, formerName);
    const pay = methodWith(key, { ...ONCE, once });
    expect(await pay(id)).toBeUndefined();
    expect(await pay(`${id}2`)).toBeDefined();
  });

  it('counts in the manager', async () => {
    const { locks, memory } = setUp();
    await markAsBefore(memory, UPPER, 'pay');
    expect([await locks.isDone(UPPER, 'pay'), await locks.tryAcquire(UPPER, ONCE)]).toEqual([true, null]);
  });

  it.each([
    ['a:b', 'a%3Ab'],
    ['a%3Ab', 'a:b'],
  ])('does not let %s skip %s', async (first, second) => {
    const pay = setUp().methodWith('order:{0}', ONCE);
    const results = [await pay(first), await pay(second), await pay(first), await pay(second)];
    expect(results.map(Boolean)).toEqual([true, true, false, false]);
  });

  it('does not let a%3Ab skip a:b beside a key without an escape', async () => {
    const pay = setUp().methodWith(['account', 'order:{0}'], ONCE);
    const results = [await pay('a%3Ab'), await pay('a:b')];
    expect(results.map(Boolean)).toEqual([true, true]);
  });

  it('skips no work whose name is now spelled so', async () => {
    const { memory, methodWith } = setUp();
    await markAsBefore(memory, 'order:a%3Ab', 'pay');
    expect(await methodWith('order:{0}', ONCE)('a%3Ab')).toBeDefined();
  });

  it('is claimed by a guarded write too, and only by a call that has such a spelling', async () => {
    const pay = setUp().methodWith('order:{0}');
    expect(await pay('a:b')).toEqual(['order:a:b', 'order:a%3Ab']);
    expect(await pay(UPPER)).toEqual([`order:${UUID}`, `order:${UPPER}`]);
    expect(await pay(UUID)).toEqual([`order:${UUID}`]);
    expect(toClaim({ resource: UPPER, token: 1 }).resources).toEqual([UUID, UPPER]);
  });

  it.each<[LockKey<any[]>, object]>([
    ['sync:{this.shop}', { id: shortHash([['sync:a%3Ab'], undefined, false]), key: 'sync:a:b' }],
    [() => `sync:${UPPER}`, { variant: `sync:${UPPER}`, key: `sync:${UUID}` }],
  ])('still identifies the record of the job with the key %s', (key, label) => {
    const Shops = jobClass('Shops.sync', [Cron('* * * * *', UTC), WithLock(key)], jest.fn());
    const method = lockedMethods(Shops.prototype).get('sync')!;
    const instance = Object.assign(new Shops(), { shop: 'a:b' });
    expect(toJob(setUp().locks.scheduledJobs, method, instance)).toMatchObject(label);
  });
});

describe('A call with `once`', () => {
  it.each([
    'pay:undefined',
    'pay:undefined:1',
    'pay_undefined',
    'pay:null',
    'pay-NaN',
    'pay:[object Promise]',
    'pay:Invalid Date',
  ])('is refused before its first run with the key or name %s', async (name) => {
    const { locks } = setUp();
    const work = jest.fn();
    await expect(locks.withLock(['account', name], ONCE, work)).rejects.toThrow('lack an id');
    await expect(locks.tryAcquire('account', { ...ONCE, once: name })).rejects.toThrow('lack an id');
    expect(work).not.toHaveBeenCalled();
    expect(await locks.withLock(name, () => 'without once')).toBe('without once');
  });

  it.each(['file:undefined-behavior.pdf', 'undefined-behavior.pdf', 'pay:x-NaN_7', 'pay:xNaN', 'add-not-null'])(
    'runs with the id %s',
    async (name) => {
      expect(await setUp().locks.withLock(name, { ...ONCE, once: name }, () => 'paid')).toBe('paid');
    },
  );

  it.each<LockKey<any[]>>(['pay:{0.id}', (event: { id: unknown }) => `pay:${String(event.id)}`])(
    'is refused with a rounded id in the key %s',
    async (key) => {
      const { methodWith } = setUp();
      const pay = methodWith(key, ONCE);
      for (const id of [2 ** 60, -(2 ** 53), 1e21]) await expect(pay({ id })).rejects.toThrow('2^53');
      for (const id of [Number.MAX_SAFE_INTEGER, 2n ** 63n, String(2 ** 60)])
        expect(await pay({ id, rounded: Number(id) })).toBeDefined();
      expect(await methodWith(key)({ id: 2 ** 60 })).toBeDefined();
    },
  );
});

describe('A scheduled job', () => {
  const world = setUpApplications();

  it.each([
    ['runs with `undefined` in its key, because its time is its id', {}, 2],
    ['is refused with `undefined` in its key if it has its own `once`', ONCE, 0],
  ])('%s', async (_, options, runs) => {
    const send = jest.fn();
    const decorators = [Cron('* * * * *', UTC), WithLock('report:undefined', { wait: 5, ...options })];
    await world.start(jobClass('Reports.send', decorators, send));
    await passUntil(DUE, 70_000);
    expect(send).toHaveBeenCalledTimes(runs);
    expect(world.linesWith('lack an id').length > 0).toBe(runs === 0);
  });

  it('does not repeat a run that is marked under the former spelling of its key', async () => {
    const send = jest.fn();
    await markAsBefore(world.memory, `report:${UPPER}`, `Reports.send at ${DUE.toISOString()}`);
    await world.start(jobClass('Reports.send', [Cron('* * * * *', UTC), WithLock(`report:${UPPER}`)], send));
    await passUntil(DUE, 70_000);
    expect(send).toHaveBeenCalledTimes(1);
  });
});
