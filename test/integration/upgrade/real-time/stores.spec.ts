import { afterAll, afterEach, beforeAll, describe, expect, it, jest } from '@jest/globals';
import { Logger, type INestApplicationContext, type Type } from '@nestjs/common';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import { Test } from '@nestjs/testing';
import { setTimeout as sleep } from 'node:timers/promises';
import type { JobStatus, Lock, LockManager } from '../../../../lib/index.js';
import { eventually } from '../../../support/eventually.js';
import { STORES, type Deployment } from '../../../support/servers/deployments.js';
import { DIRECTIONS, VERSIONS, type VersionName } from '../versions.js';

const WAIT = { wait: '50s' } as const;
const PATIENT = { timeoutMs: 60_000 };
const ALL_TIMES = { catchUp: { within: '1h', times: 'all' } } as const;
/** A busy machine causes true warnings about late runs. jobs.spec.ts has a simulated clock, and allows none. */
const FALSE_WARNING = /older version|lost data|protocol|has given up/i;

interface Instance {
  readonly locks: LockManager;
  stop(): Promise<void>;
}

/** A call of a job: for whom, the number of its scheduled time, and the version that has made it. */
interface Call {
  readonly name: string;
  readonly tick: number;
  readonly version: VersionName;
}

describe.each(STORES)('A rolling deploy from the last release on $name', (store) => {
  const apps = new Set<INestApplicationContext>();
  const warnings: string[] = [];
  let deployment: Deployment;
  /** An instance of each version, without jobs. */
  let locks: Record<VersionName, LockManager>;
  let heldDuringDeploy: Lock;

  async function start(name: VersionName, providers: Type[] = []): Promise<Instance> {
    const version = VERSIONS[name];
    const imports = [version.DistributedLockModule.forRoot(deployment.options(version)), ScheduleModule.forRoot()];
    const app = await Test.createTestingModule({ imports, providers }).compile();
    apps.add(await app.enableShutdownHooks(['SIGTERM']).init());
    return { locks: app.get(version.LockManager), stop: () => app.close().then(() => void apps.delete(app)) };
  }

  async function expectHandOver(from: LockManager, to: LockManager, held: Lock): Promise<void> {
    expect(await to.tryAcquire(held.key)).toBeNull();
    const isWaiting = new Promise((resolve) => to.on('waiting', resolve));
    const next = to.withLock(held.key, WAIT, (lock) => lock.fencingToken);
    await isWaiting;
    await held.renew();
    await held.release();
    expect(await next).toBeGreaterThan(held.fencingToken);
    expect(await from.withLock(held.key, WAIT, (lock) => lock.fencingToken)).toBeGreaterThan(await next);
  }

  // The last release sets the store up, and has a lock before today's code starts.
  beforeAll(async () => {
    process.setMaxListeners(0);
    for (const level of ['warn', 'error'] as const) {
      jest.spyOn(Logger.prototype, level).mockImplementation((line) => void warnings.push(String(line)));
    }
    deployment = await store.start();
    const old = await start('old');
    heldDuringDeploy = await old.locks.acquire('held', WAIT);
    locks = { old: old.locks, new: (await start('new')).locks };
  });

  afterEach(() => expect(warnings.splice(0).filter((line) => FALSE_WARNING.test(line))).toEqual([]));

  afterAll(async () => {
    await heldDuringDeploy?.release();
    await Promise.all([...apps].map((app) => app.close()));
    await Promise.all(deployment?.servers.map((server) => server.stop()) ?? []);
    jest.restoreAllMocks();
  });

  it('keeps a lock that is held during the deploy', () => expectHandOver(locks.old, locks.new, heldDuringDeploy));

  it('keeps a lock that is held during the rollback', async () => {
    const held = await locks.new.acquire('rollback', WAIT);
    const rolledBack = await start('old');
    await expectHandOver(locks.new, rolledBack.locks, held);
    await rolledBack.stop();
  });

  it('has one holder at a time and rising tokens under contention', async () => {
    const seen: number[] = [];
    const work = async ({ fencingToken }: Lock): Promise<void> => {
      seen.push(fencingToken);
      await sleep(5);
      seen.push(fencingToken);
    };
    const compete = async (manager: LockManager): Promise<void> => {
      for (let round = 0; round < 8; round++) await manager.withLock(round % 4 ? 'a' : ['a', 'b'], WAIT, work);
    };
    await Promise.all(Object.values(locks).map(compete));
    expect(seen).toEqual(seen.toSorted((one, other) => one - other));
    expect(new Set(seen).size).toBe(16);
  });

  it('runs work once for which both versions compete', async () => {
    const runs: number[] = [];
    const compete = async (manager: LockManager): Promise<void> => {
      for (let event = 0; event < 10; event++) {
        const options = { ...WAIT, once: `event ${event}`, rememberFor: '1h' } as const;
        await manager.withLock(event % 4 ? 'events' : ['events', 'totals'], options, () => runs.push(event));
      }
    };
    await Promise.all(Object.values(locks).map(compete));
    expect(runs).toEqual([...Array(10).keys()]);
  });

  describe.each(DIRECTIONS)('from %s to %s', (from, to) => {
    it('keeps a key for exactly its `minHold`', async () => {
      await locks[from].withLock(`long:${from}`, { ...WAIT, minHold: '1h' }, () => undefined);
      expect(await locks[to].tryAcquire(`long:${from}`)).toBeNull();
      await locks[from].withLock(`short:${from}`, { ...WAIT, minHold: '2s' }, () => undefined);
      expect((await locks[to].inspect(`short:${from}`)).remainingMs ?? 0).toBeLessThanOrEqual(2000);
    });

    it('skips work that is done, but only for the same keys', async () => {
      const run = (name: VersionName, keys: string[], work: string): Promise<string | undefined> =>
        locks[name].withLock(keys, { ...WAIT, once: `${work} of ${from}`, rememberFor: '1h' }, () => 'ran');
      expect([await run(from, ['x'], 'import'), await run(to, ['x'], 'import')]).toEqual(['ran', undefined]);
      expect([await run(from, ['x', 'y'], 'move'), await run(to, ['x', 'y'], 'move')]).toEqual(['ran', undefined]);
      expect([await run(to, ['x', 'y'], 'import'), await run(to, ['x'], 'move')]).toEqual(['ran', 'ran']);
    });

    it('shares the slots of a semaphore', async () => {
      const [key, options] = [`slots:${from}`, { slots: 2 }];
      await using _first = await locks[from].acquire(key, { ...WAIT, ...options });
      await using _second = await locks[to].acquire(key, { ...WAIT, ...options });
      for (const name of [from, to]) expect(await locks[name].tryAcquire(key, options)).toBeNull();
    });

    if (store.features.includes('tickets')) {
      it('resumes a ticket once, with its token', async () => {
        const first = await locks[from].acquire(`export:${from}`, WAIT);
        const ticket = await first.transfer({ within: '5m' });
        await using resumed = await locks[to].resume(ticket);
        expect(resumed.fencingToken).toBe(first.fencingToken);
        await expect(locks[from].resume(ticket)).rejects.toThrow(VERSIONS[from].LockTicketError);
      });
    }

    if (store.features.includes('readers')) {
      it('admits a reader beside a reader, but no writer', async () => {
        await using reader = await locks[from].acquire(`read:${from}`, { mode: 'shared' });
        expect(await locks[to].withLock(reader.key, { mode: 'shared' }, () => 'read')).toBe('read');
        expect(await locks[to].tryAcquire(reader.key)).toBeNull();
      });
    }
  });

  describe('with scheduled jobs', () => {
    // A backlog never ends if a run takes longer than its period, and these stores wait for the disk at each write.
    const periodMs = /etcd|ZooKeeper|Kubernetes/.test(store.name) ? 4000 : 2000;
    const schedule = `*/${periodMs / 1000} * * * * *`;
    const calls: Call[] = [];
    const ticksOf = (name: string): number[] => calls.flatMap((call) => (call.name === name ? call.tick : []));
    const statusIn = async (name: VersionName, job: string): Promise<JobStatus | undefined> =>
      (await locks[name].jobs()).find((each) => each.name === job);

    /** Starts an instance with a job and a loop, which both need each of their times. */
    function startBilling(version: VersionName): Promise<Instance> {
      const { WithLock, ScheduledTime } = VERSIONS[version];
      class Billing {
        @Cron(schedule)
        @WithLock('billing', ALL_TIMES)
        async bill(@ScheduledTime() time?: Date): Promise<void> {
          calls.push({ name: 'job', tick: Number(time) / periodMs, version });
        }

        @Cron(schedule)
        async loop(): Promise<void> {
          for (const tenant of ['a', 'b']) await this.report(tenant);
        }

        @WithLock('tenant:{0}', { ...ALL_TIMES, oncePerTick: true })
        async report(tenant: string, @ScheduledTime() time?: Date): Promise<void> {
          calls.push({ name: tenant, tick: Number(time) / periodMs, version });
        }
      }
      return start(version, [Billing]);
    }

    /** Waits until each time up to the next one has had its calls, and checks that none has had two. */
    async function expectEachTimeOnce(): Promise<void> {
      const last = Math.ceil(Date.now() / periodMs);
      await eventually(() => {
        for (const name of ['job', 'a', 'b']) {
          const ticks = ticksOf(name).filter((tick) => tick <= last);
          const first = Math.min(last, ...ticks);
          const all = Array.from({ length: last - first + 1 }, (_, index) => first + index);
          expect([name, ticks.toSorted((one, other) => one - other)]).toEqual([name, all]);
        }
      }, PATIENT);
    }

    it.concurrent('runs each time once: side by side, alone, and after a downtime', async () => {
      let running = await startBilling('old');
      await eventually(() => expect(ticksOf('b')).not.toEqual([]), PATIENT);
      for (const [from, to] of DIRECTIONS) {
        const next = await startBilling(to);
        await expectEachTimeOnce();
        await running.stop();
        await expectEachTimeOnce();
        expect(calls.at(-1)!.version).toBe(to);
        await next.stop();
        // The downtime misses a scheduled time, which the other version has to catch up.
        await sleep(periodMs);
        const other = await startBilling(from);
        await expectEachTimeOnce();
        running = await startBilling(to);
        await other.stop();
      }
      await expectEachTimeOnce();
      await running.stop();
      for (const job of ['Billing.bill', 'Billing.report']) {
        const [old, current] = [await statusIn('old', job), await statusIn('new', job)];
        expect(old!.runs).toContainEqual(expect.objectContaining({ result: 'done' }));
        expect([current!.runs, current!.givenUp, old!.givenUp]).toEqual([old!.runs, undefined, undefined]);
      }
    });

    it.concurrent.each(DIRECTIONS)('passes a failure, its retry and a pause from %s to %s', async (from, to) => {
      const job = `${from}.send`;
      const attempts: number[] = [];
      let ticks = 0;
      const startMail = (version: VersionName): Promise<Instance> => {
        const { WithLock, ScheduledTime } = VERSIONS[version];
        class Mail {
          @Cron(schedule)
          @WithLock(`mail:${from}`, ALL_TIMES)
          async send(@ScheduledTime() time?: Date): Promise<void> {
            if (attempts.push(Number(time)) === 1) throw new RangeError('The first run fails.');
          }

          @Cron(schedule)
          count(): void {
            ticks++;
          }
        }
        return start(version, [Object.defineProperty(Mail, 'name', { value: from })]);
      };
      const first = await startMail(from);
      // The retry of the latest run would give way to the next scheduled time, so a later run has to succeed first.
      const failedOnce = { notDone: [{ result: 'failed' }], lastSuccess: expect.any(Date) };
      await eventually(async () => expect(await statusIn(to, job)).toMatchObject(failedOnce), PATIENT);
      await first.stop();
      const failedAt = attempts[0]!;
      expect(await locks[from].pauseJob(job, 'an operator')).toBe(true);

      const before = { attempts: attempts.length, ticks };
      const paused = await startMail(to);
      await eventually(() => expect(ticks).toBeGreaterThan(before.ticks + 1), PATIENT);
      await paused.stop();
      expect(attempts).toHaveLength(before.attempts);
      expect(await statusIn(to, job)).toMatchObject({ paused: { by: 'an operator' } });

      expect(await locks[to].resumeJob(job)).toBe(true);
      expect(await locks[from].retryJob(job, { at: new Date(failedAt), ifIncomplete: true })).toBe(true);
      const resumed = await startMail(to);
      await eventually(async () => {
        expect(attempts.filter((time) => time === failedAt)).toHaveLength(2);
        const { notDone, paused: pause } = (await statusIn(from, job))!;
        expect([notDone, pause]).toEqual([undefined, undefined]);
      }, PATIENT);
      await resumed.stop();
    });
  });
});
