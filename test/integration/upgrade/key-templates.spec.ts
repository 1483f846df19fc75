import 'reflect-metadata';
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { Logger, type INestApplicationContext } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { randomUUID } from 'node:crypto';
import type { Lock, LockManager, WithLockDecoratorOptions } from '../../../lib/index.js';
import * as testing from '../../../lib/testing/index.js';
import { LAST_RELEASE, loadRelease } from '../../support/releases.js';
import { STORES, type Deployment } from '../../support/servers/deployments.js';
import { IS_THOROUGH } from '../../support/thorough.mjs';
import { DIRECTIONS, VERSIONS, type VersionName } from './versions.js';

Logger.overrideLogger(false);

const TESTING = { old: (await loadRelease(LAST_RELEASE, './testing')) as typeof testing, new: testing };
const BUSY = { code: 'LOCK_BUSY' };
const WAIT = { wait: '1m' } as const;
const stores = STORES.filter(({ name }) => IS_THOROUGH || ['one Redis', 'PostgreSQL'].includes(name));

type Work = (lock: Lock) => unknown;
const ran: Work = () => 'ran';

describe.each(stores)('A template that encodes a UUID, beside the last release on $name,', (store) => {
  const apps: INestApplicationContext[] = [];
  let deployment: Deployment;
  let locks: Record<VersionName, LockManager>;

  async function start(name: VersionName): Promise<LockManager> {
    const version = VERSIONS[name];
    const imports = [version.DistributedLockModule.forRoot(deployment.options(version))];
    const app = await Test.createTestingModule({ imports }).compile();
    apps.push(await app.init());
    return app.get(version.LockManager);
  }

  function book(name: VersionName, hall: string, options: WithLockDecoratorOptions, work = ran): Promise<unknown> {
    const { LockManager, WithLock } = VERSIONS[name];
    class Seats {
      @WithLock('seat:{0}-{1}', options)
      async book(_hall: string, _seat: number): Promise<unknown> {
        return await work(LockManager.current()!);
      }
    }
    return TESTING[name].withLocks(new Seats(), locks[name]).book(hall, 7);
  }

  beforeAll(async () => {
    deployment = await store.start();
    locks = { old: await start('old'), new: await start('new') };
  });

  afterAll(async () => {
    await Promise.all(apps.map((app) => app.close()));
    await Promise.all(deployment?.servers.map((server) => server.stop()) ?? []);
  });

  it.each([
    ['its template', {}, 1],
    ['its template', { slots: 2 }, 2],
    ['its key by hand', {}, 1],
    ['its key by hand', { slots: 2 }, 2],
  ])('takes turns with %s and the options %j', async (kind, given, limit) => {
    const hall = randomUUID();
    const options = { ...given, ...WAIT };
    const tokens: number[] = [];
    let [holders, mostHolders] = [0, 0];
    const work: Work = async (lock) => {
      mostHolders = Math.max(mostHolders, ++holders);
      if (limit === 1) tokens.push(lock.fencingToken);
      await locks.old.isLocked('a round trip');
      holders--;
    };
    const onOld = () =>
      kind === 'its template' ? book('old', hall, options, work) : locks.old.withLock(`seat:${hall}-7`, options, work);
    await Promise.all(Array.from({ length: 10 }, () => [onOld(), book('new', hall, options, work)]).flat());
    expect(mostHolders).toBeLessThanOrEqual(limit);
    expect(tokens).toEqual([...new Set(tokens)].sort((one, other) => one - other));
  });

  it.each(DIRECTIONS)('has a marker of %s that counts for %s', async (from, to) => {
    const [hall, once] = [randomUUID(), { once: 'book', rememberFor: '1h' }];
    expect([await book(from, hall, once), await book(to, hall, once)]).toEqual(['ran', undefined]);
  });

  it('has an owner that the last release can read, and is free after one release by force', async () => {
    const hall = randomUUID();
    const seen = await book('new', hall, { minHold: '1h' }, ({ key }) => locks.old.inspect(key));
    expect(seen).toMatchObject({ pid: process.pid });
    expect(await locks.new.forceRelease(`seat:${hall}-7`)).toBe(true);
    expect(await book('new', hall, WAIT)).toBe('ran');
  });

  if (store.features.includes('readers')) {
    it.each(DIRECTIONS)('has readers of %s that refuse only the writers of %s', async (from, to) => {
      const hall = randomUUID();
      await book(from, hall, { mode: 'shared' }, async () => {
        await expect(book(to, hall, {})).rejects.toMatchObject(BUSY);
        expect(await book(to, hall, { mode: 'shared', ...WAIT })).toBe('ran');
      });
      expect(await book(to, hall, WAIT)).toBe('ran');
    });
  }

  if (store.features.includes('tickets')) {
    it.each([...DIRECTIONS, ['new', 'new'] as const])('has a ticket of %s that %s resumes', async (from, to) => {
      const hall = randomUUID();
      const ticket = await book(from, hall, {}, (lock) => lock.transfer({ within: '1m' }));
      const lock = await locks[to].resume(ticket as string);
      for (const name of [from, to]) await expect(book(name, hall, {})).rejects.toMatchObject(BUSY);
      expect(await lock.release()).toBe(true);
      expect(await book(to, hall, {})).toBe('ran');
    });
  }
});
