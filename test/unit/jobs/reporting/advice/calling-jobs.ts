import { describe, expect, it } from '@jest/globals';
import { Cron } from '@nestjs/schedule';
import { WithLock, type WithLockDecoratorOptions } from 'nestjs-fenced-lock';
import { DUE, jobClass, pass, sleep, UTC } from '../../../../support/locks/job-application.js';
import {
  bill,
  crashDuringRun,
  expectEnd,
  follow,
  PERIOD_MS,
  RARE,
  NAME,
  PARAMETERS,
  passUntil,
  readLog,
  stopAll,
  work,
  world,
} from './operator.js';

const TENANTS = ['a', 'b', 'c'];
const billedAt = (minute: number) => TENANTS.map((tenant) => `${minute}${tenant}`);

type Loop = (billOne: (tenant: string) => Promise<void>) => unknown;

const billAll: Loop = async (billOne) => {
  for (const tenant of TENANTS) await billOne(tenant);
};

/** Starts a job without a lock, which calls a locked method for each tenant. */
async function startLoop(options: WithLockDecoratorOptions = {}, shutdownTimeout = 1, loop: Loop = billAll) {
  const Billing = jobClass(NAME, [WithLock('tenant:{2}', { oncePerTick: true, ...options })], bill, PARAMETERS);
  const Tasks = jobClass('Tasks.tick', [Cron(RARE, UTC)], () => loop(billOne));
  const instance = await world.start([Billing, Tasks], { shutdownTimeout });
  const billing = instance.app.get(Billing);
  const billOne = (tenant: string, time?: Date): Promise<void> => billing.bill(time, undefined, tenant);
  return { ...instance, billOne };
}

async function holdTenantAt(ms: number): Promise<void> {
  await passUntil(ms - 1000);
  void world.operator.withLock('tenant:b', {}, () => sleep(65_000));
  await pass(72_000);
}

export function callingJobs(): void {
  describe('for a job that calls locked methods:', () => {
    it('doing the rest, and --resolve, after a call has failed', async () => {
      const instance = await startLoop();
      await passUntil(250);
      work.isBroken = true;
      await pass(5000);
      work.isBroken = false;
      const report = readLog('its call with the key "tenant:c" has failed');
      await Promise.all([instance.billOne('c', DUE), pass(1000)]);
      await follow(report, '--resolve');
      await expectEnd(instance);
      expect(work.done).toEqual(billedAt(0));
    });

    it('doing each named call, and --resolve, after several calls have failed', async () => {
      const instance = await startLoop({}, 1, async (billOne) => {
        for (const tenant of TENANTS) await billOne(tenant).catch(() => undefined);
      });
      await passUntil(150);
      work.isBroken = true;
      await pass(5000);
      work.isBroken = false;
      const report = readLog('These calls are not completed either');
      const named = [...report.matchAll(/"tenant:(\w)"/g)].map(([, tenant]) => tenant!);
      await Promise.all([...named.map((tenant) => instance.billOne(tenant, DUE)), pass(1000)]);
      await follow(report, '--resolve');
      await expectEnd(instance);
      expect(work.done.sort()).toEqual(billedAt(0));
    });

    it('doing the rest, and --resolve, after the job has thrown between two calls', async () => {
      const instance = await startLoop({}, 1, (billOne) => billOne('a').then(() => Promise.reject(new RangeError())));
      await passUntil(5000);
      const report = readLog('has thrown before its last call');
      await Promise.all([instance.billOne('b', DUE), instance.billOne('c', DUE), pass(1000)]);
      await follow(report, '--resolve');
      await expectEnd(instance);
      expect(work.done).toEqual(billedAt(0));
    });

    it('calling the method, and --resolve, after a call has crashed', async () => {
      const first = await startLoop();
      const second = await startLoop({}, 1, (billOne) => sleep(20_000).then(() => billAll(billOne)));
      await crashDuringRun(first);
      await passUntil(25_000);
      readLog('has started before');
      await Promise.all([second.billOne('a', DUE), pass(1000)]);
      await follow(readLog('--resolve'), '--resolve');
      await expectEnd(second);
      expect(work.done.sort()).toEqual(billedAt(0));
    });

    it('returning the promise, if the job does not wait for its calls', async () => {
      const first = await startLoop({}, 1, (billOne) => void billAll(billOne));
      await passUntil(5000);
      readLog('return the promise of its work');
      await stopAll(first);
      await passUntil(PERIOD_MS - 5000);
      const second = await startLoop();
      await pass(10_000);
      expect([world.lines, work.done]).toEqual([[], [...billedAt(0), ...billedAt(20)]]);
      await expectEnd(second);
    });

    it('--resolve and `wait`, after a call has found its key taken', async () => {
      const first = await startLoop();
      await holdTenantAt(0);
      readLog('a longer `wait`');
      await Promise.all([first.billOne('b', DUE), pass(1000)]);
      await follow(readLog('only some of its calls'), '--resolve');
      await stopAll(first);
      const second = await startLoop({ wait: '2m' });
      await holdTenantAt(PERIOD_MS);
      expect(world.lines).toEqual([]);
      await expectEnd(second);
      expect(work.done.sort()).toEqual([...billedAt(0), ...billedAt(20)]);
    });

    it('waiting, if `catchUp` repeats such a call', async () => {
      const instance = await startLoop({ catchUp: '10m' });
      await holdTenantAt(0);
      readLog('`catchUp` repeats it');
      await expectEnd(instance);
      expect(work.done.sort()).toEqual(billedAt(0));
    });

    it('a longer `shutdownTimeout`, if a shutdown interrupts the job', async () => {
      work.durationMs = 800;
      const first = await startLoop();
      await passUntil(100);
      await first.stop();
      readLog('A longer `shutdownTimeout`');
      const second = await startLoop({}, 10);
      await pass(60_000);
      await follow(readLog('--resolve'), '--resolve');
      await passUntil(PERIOD_MS + 100);
      world.lines.length = 0;
      await second.stop();
      expect([world.lines, work.done.slice(-3)]).toEqual([[], billedAt(20)]);
      await expectEnd(await startLoop());
    });

    it.each([
      [true, 1],
      [false, 2],
    ])('`oncePerTick: %s`, if each instance waits for the method in turn', async (oncePerTick, expectedCalls) => {
      let calls = 0;
      const startTwo = async (options: WithLockDecoratorOptions) => {
        const instances = [];
        for (const lateMs of [0, 1000]) {
          const Cache = jobClass('Cache.warm', [WithLock('cache', options)], () => calls++);
          const Tasks = jobClass('Tasks.tick', [Cron('* * * * *', UTC)], async () => {
            await sleep(lateMs);
            await instance.app.get(Cache).warm();
          });
          const instance = await world.start([Cache, Tasks], { defaults: { wait: 5 } });
          instances.push(instance);
        }
        return instances;
      };
      const before = await startTwo({});
      await passUntil(5000);
      readLog(`add \`oncePerTick: ${oncePerTick}\``);
      await stopAll(...before);
      calls = 0;
      const [instance] = await startTwo({ oncePerTick });
      await passUntil(65_000);
      expect([calls, world.lines]).toEqual([expectedCalls, []]);
      await expectEnd(instance!);
    });

    it('a key for each piece of work, if a loop makes a second call with one key', async () => {
      const first = await startLoop({}, 1, (billOne) => billOne('a').then(() => billOne('a')));
      await passUntil(5000);
      readLog('Give each piece of work its own key');
      await stopAll(first);
      work.done.length = 0;
      const second = await startLoop({}, 1, (billOne) => billOne('a1').then(() => billOne('a2')));
      await passUntil(PERIOD_MS + 5000);
      expect([world.lines, work.done]).toEqual([[], ['20a1', '20a2']]);
      await expectEnd(second);
    });

    it('`once` in place of `oncePerTick`, if the job has a lock', async () => {
      const startLocked = async (options: WithLockDecoratorOptions, onTenant: (tenant: string) => void) => {
        const Billing = jobClass(NAME, [WithLock('tenant:{2}', options)], (time, _, tenant) =>
          bill(time, new AbortController().signal, tenant),
        );
        const decorators = [Cron(RARE, UTC), WithLock('tasks', { catchUp: { within: '10m', retryErrors: true } })];
        const tick = async (time: Date) => {
          for (const tenant of TENANTS) {
            onTenant(tenant);
            await instance.app.get(Billing).bill(time, undefined, tenant);
          }
        };
        const instance = await world.start([Billing, jobClass('Tasks.tick', decorators, tick, PARAMETERS)]);
        return instance;
      };
      const first = await startLocked({ oncePerTick: true }, () => undefined);
      await passUntil(5000);
      readLog('name its work with `once`');
      await stopAll(first);
      let failures = 0;
      const second = await startLocked({ once: (time: Date) => time.toISOString(), rememberFor: '20m' }, (tenant) => {
        if (tenant === 'c' && failures++ === 0) throw new RangeError();
      });
      await passUntil(PERIOD_MS + 20_000);
      expect([failures, world.linesWith('`oncePerTick`')]).toEqual([2, []]);
      await expectEnd(second);
      expect(work.done).toEqual([...billedAt(0), ...billedAt(20)]);
    });
  });
}
