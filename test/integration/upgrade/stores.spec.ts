import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import type { INestApplicationContext, ModuleMetadata } from '@nestjs/common';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import { Test } from '@nestjs/testing';
import type { Lock, LockManager } from '../../../lib/index.js';
import { eventually } from '../../support/eventually.js';
import { COMPARED_RELEASES, LAST_RELEASE } from '../../support/releases.js';
import { IS_THOROUGH } from '../../support/thorough.mjs';
import { loadVersion, storesOf, today, type Deployment, type Version } from './deployments.js';

const WAIT = { wait: '50s' };
const PATIENT = { timeoutMs: 50_000 };
/** The last release always runs on these stores, and with the slow tests of the job history. Others run on the first. */
const MAIN_STORES = ['one Redis', 'PostgreSQL', 'Redis with a fallback'];
const DIRECTIONS = [
  ['old', 'new'],
  ['new', 'old'],
] as const;

/** The runs of one instance. All instances are in this process, so only the time tells them apart. */
interface JobRuns {
  readonly job: string;
  readonly since: Date;
}

describe.each(COMPARED_RELEASES)("The release %s beside today's code", (release) => {
  const testsEverything = IS_THOROUGH || release === LAST_RELEASE;
  const usualStores = release === LAST_RELEASE ? MAIN_STORES : MAIN_STORES.slice(0, 1);
  const stores = storesOf(release).filter(({ name }) => IS_THOROUGH || usualStores.includes(name));

  describe.each(stores)('on $name', (store) => {
    const testsHistory = testsEverything && store.features.includes('history');
    const apps = new Set<INestApplicationContext>();
    let deployment: Deployment;
    let versions: Record<'old' | 'new', Version>;
    let locks: Record<'old' | 'new', LockManager>;
    let heldDuringUpgrade: Lock;
    let ticket: string;
    let runsBefore: JobRuns;

    async function start(version: Version, { imports = [], providers = [] }: ModuleMetadata = {}) {
      const lockModule = version.DistributedLockModule.forRoot(deployment.options(version));
      const app = await Test.createTestingModule({ imports: [lockModule, ...imports], providers }).compile();
      apps.add(await app.init());
      return { locks: app.get(version.LockManager), close: () => app.close().then(() => apps.delete(app)) };
    }

    /** Runs a cron job in another instance, until one of its runs there is recorded. */
    async function runJob(version: Version, name: string): Promise<JobRuns> {
      class Jobs {
        @Cron('* * * * * *')
        @version.WithLock(`job:${name}`)
        async run(): Promise<void> {}
      }
      Object.defineProperty(Jobs, 'name', { value: name });
      const runs = { job: `${name}.run`, since: new Date() };
      const instance = await start(version, { imports: [ScheduleModule.forRoot()], providers: [Jobs] });
      // `cron` can start a run during the startup, which the release does not record.
      await eventually(() => expectSuccess(instance.locks, runs), PATIENT);
      await instance.close();
      return runs;
    }

    async function expectSuccess(reader: LockManager, { job, since }: JobRuns): Promise<void> {
      const status = (await reader.jobs()).find(({ name }) => name === job);
      const runs = status?.runs.filter(({ startedAt }) => startedAt >= since);
      expect(runs).toContainEqual(expect.objectContaining({ result: 'done', pid: process.pid }));
    }

    async function expectHandOver(from: LockManager, to: LockManager, key: string): Promise<void> {
      const first = await from.acquire(key, WAIT);
      expect(await to.tryAcquire(key)).toBeNull();
      const isWaiting = new Promise((resolve) => to.on('waiting', resolve));
      const next = to.withLock(key, WAIT, (lock) => lock.fencingToken);
      await isWaiting;
      await first.renew();
      await first.release();
      expect(await next).toBeGreaterThan(first.fencingToken);
    }

    // The release writes its data before today's code has touched the store, so that migrations run on it.
    beforeAll(async () => {
      versions = { old: await loadVersion(release), new: today };
      deployment = await store.start();
      const { locks: old } = await start(versions.old);
      heldDuringUpgrade = await old.acquire('held', WAIT);
      if (store.features.includes('marks')) await old.withLock('import', { once: 'before' }, () => undefined);
      if (testsHistory) runsBefore = await runJob(versions.old, 'Before');
      if (store.features.includes('tickets')) ticket = await (await old.acquire('export')).transfer({ within: '5m' });
      locks = { old, new: (await start(today)).locks };
    }, 120_000);

    afterAll(async () => {
      await heldDuringUpgrade?.release();
      await Promise.all([...apps].map((app) => app.close()));
      await Promise.all(deployment?.servers.map((server) => server.stop()) ?? []);
    });

    it('keeps a lock that is held during the upgrade', async () => {
      expect(await locks.new.tryAcquire('held')).toBeNull();
      expect(await locks.new.inspect('held')).toMatchObject({ locked: true });
      await heldDuringUpgrade.renew();
      await heldDuringUpgrade.release();
      const token = await locks.new.withLock('held', WAIT, (lock) => lock.fencingToken);
      expect(token).toBeGreaterThan(heldDuringUpgrade.fencingToken);
    });

    it.each(DIRECTIONS)('hands a key from %s to %s, with a higher token', (from, to) =>
      expectHandOver(locks[from], locks[to], from),
    );

    it('has one holder at a time and rising tokens under contention', async () => {
      const seen: number[] = [];
      const work = async ({ fencingToken }: Lock): Promise<void> => {
        seen.push(fencingToken);
        await new Promise((resolve) => setTimeout(resolve, 5));
        seen.push(fencingToken);
      };
      const compete = async (manager: LockManager): Promise<void> => {
        for (let round = 0; round < 8; round++) await manager.withLock(round % 4 ? 'a' : ['a', 'b'], WAIT, work);
      };
      await Promise.all(Object.values(locks).map(compete));
      expect(seen).toEqual(seen.toSorted((a, b) => a - b));
      expect(new Set(seen).size).toBe(16);
    });

    if (store.name === 'one Redis') {
      it.each(DIRECTIONS)('hands a key from %s to a caller of %s that is in the queue', async (from, to) => {
        // Several rounds, because a misread entry fails depending on its random secret.
        for (let round = 0; round < 10; round++) {
          const first = await locks[from].acquire('queue', WAIT);
          const next = locks[to].withLock('queue', WAIT, (lock) => lock.fencingToken);
          await eventually(async () => expect(await locks.new.inspect('queue')).toMatchObject({ waiters: 1 }), PATIENT);
          expect(await first.release()).toBe(true);
          expect(await next).toBeGreaterThan(first.fencingToken);
        }
      });
    }

    it('lets the release start again, as in a rollback', async () => {
      const again = await start(versions.old);
      await expectHandOver(locks.new, again.locks, 'rollback');
      await again.close();
    });

    if (store.features.includes('marks')) {
      it('skips work that the other version has done', async () => {
        const run = (manager: LockManager, once: string) => manager.withLock('import', { once, ...WAIT }, () => 'ran');
        expect(await run(locks.new, 'before')).toBeUndefined();
        for (const [from, to] of DIRECTIONS) {
          expect([await run(locks[from], from), await run(locks[to], from)]).toEqual(['ran', undefined]);
        }
      });
    }

    if (store.features.includes('tickets')) {
      it('resumes the tickets of the other version', async () => {
        const resumed = await locks.new.resume(ticket);
        const back = await locks.old.resume(await resumed.transfer({ within: '5m' }));
        expect(back.fencingToken).toBe(resumed.fencingToken);
        await expect(locks.new.resume(ticket)).rejects.toThrow(today.LockTicketError);
        await back.release();
      });
    }

    if (testsHistory) {
      it('reads the job history of the other version', async () => {
        await expectSuccess(locks.new, runsBefore);
        // In an archive, only the runs of a job that the release has had are copied for it.
        await expectSuccess(locks.old, await runJob(today, 'Before'));
        await expectSuccess(locks.new, await runJob(today, 'After'));
      });
    }

    it('shares the slots of a semaphore', async () => {
      let [running, most] = [0, 0];
      const work = async (): Promise<void> => {
        most = Math.max(most, ++running);
        await eventually(() => expect(most).toBeGreaterThanOrEqual(3), PATIENT);
        running--;
      };
      // A release without the option takes the first slot.
      const options = { old: release === '0.1.0' ? WAIT : { ...WAIT, slots: 3 }, new: { ...WAIT, slots: 3 } };
      const calls = [...DIRECTIONS, ...DIRECTIONS].flat();
      await Promise.all(calls.map((version) => locks[version].withLock('slots', options[version], work)));
      expect(most).toBe(3);
    });

    if (store.features.includes('readers')) {
      it.each(DIRECTIONS)('lets a reader of %s admit readers of %s, but no writer', async (from, to) => {
        await using reader = await locks[from].acquire(`read:${from}`, { mode: 'shared' });
        expect(await locks[to].withLock(reader.key, { mode: 'shared' }, () => 'read')).toBe('read');
        expect(await locks[to].tryAcquire(reader.key)).toBeNull();
      });
    }

    if (store.features.includes('failover')) {
      it('moves to PostgreSQL together when Redis stops', async () => {
        const states: string[] = [];
        locks.new.on('authorityChanged', ({ to }) => states.push(to));
        await deployment.servers[0]!.stop();
        await eventually(() => expect(states).toContain('POSTGRES'), PATIENT);
        for (const [from, to] of DIRECTIONS) await expectHandOver(locks[from], locks[to], from);
      });
    }
  });
});
