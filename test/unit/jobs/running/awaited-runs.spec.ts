import { afterEach, beforeEach, describe, expect, it } from '@jest/globals';
import type { INestApplicationContext, Type } from '@nestjs/common';
import { Cron, ScheduleModule, type SchedulerRegistry } from '@nestjs/schedule';
import {
  CurrentLock,
  LockManager,
  LockSignal,
  WithLock,
  type Lock,
  type WithLockDecoratorOptions,
} from 'nestjs-fenced-lock';
import { jobClass, MONTHLY, pass, setUpApplications, sleep, UTC } from '../../../support/locks/job-application.js';

const world = setUpApplications();
const cron = Cron(MONTHLY, { ...UTC, waitForCompletion: true });
const providers = Reflect.getMetadata('providers', ScheduleModule) as Type[];
const orchestrator = providers.find(({ prototype }) => 'closeCronJobs' in prototype)!.prototype;
const original = Object.getOwnPropertyDescriptors(orchestrator);
let steps: string[];

beforeEach(() => void (steps = []));
afterEach(() => void Object.defineProperties(orchestrator, original));

/** Makes the installed scheduler close its jobs as versions from 12.0.4 on do, or as the earlier ones do. */
function useScheduler(waits: boolean): void {
  function stopJobs(this: { schedulerRegistry: SchedulerRegistry }) {
    return [...this.schedulerRegistry.getCronJobs().values()].map((job) => job.stop());
  }
  async function awaitJobs(this: { schedulerRegistry: SchedulerRegistry }) {
    for (const stopped of stopJobs.call(this)) await stopped;
  }
  orchestrator.beforeApplicationShutdown = orchestrator.closeCronJobs = waits ? awaitJobs : stopJobs;
}

/** Takes far longer than the timeout and the ttl together. */
async function work(name: string): Promise<void> {
  steps.push(`${name} starts`);
  await sleep(20_000);
  steps.push(`${name} ends`);
}

const method = (name: string, parameters: unknown[] = [], options: WithLockDecoratorOptions = {}) =>
  jobClass('Billing.bill', [cron, WithLock('billing', { catchUp: '1d', ...options })], () => work(name), parameters);

async function startLoop(bill: (tenant: string) => Promise<void>) {
  const Tenants = jobClass('Tenants.bill', [WithLock('tenant:{0}', { oncePerTick: true, catchUp: '1d' })], bill);
  const Tasks = jobClass('Tasks.tick', [cron], async () => {
    for (const tenant of 'abc') await Promise.allSettled([instance.app.get(Tenants).bill(tenant)]);
  });
  const instance = await world.start([Tenants, Tasks]);
  return instance;
}

async function deploy({ app }: { app: INestApplicationContext }, startNext: () => Promise<unknown>): Promise<void> {
  await pass(10_500);
  await startNext();
  await Promise.all([app.close(), pass(130_000)]);
}

const startNew = () => world.start(method('new'));
const IN_TURN = ['old starts', 'old ends', 'new starts', 'new ends'];

describe('If the scheduler waits for a run in a shutdown', () => {
  beforeEach(() => useScheduler(true));

  it('the run keeps its lock, and counts as done', async () => {
    await deploy(await world.start(method('old')), startNew);
    expect([steps, world.lines]).toEqual([['old starts', 'old ends'], []]);
  });

  it('a run whose signal has aborted is repeated only after its end', async () => {
    await deploy(await world.start(method('old', [LockSignal()])), startNew);
    expect(steps).toEqual(IN_TURN);
  });

  it('`maxHold` still frees its key', async () => {
    await deploy(await world.start(method('old', [LockSignal()], { maxHold: '5s' })), startNew);
    expect(steps.slice(0, 2)).toEqual(['old starts', 'new starts']);
  });

  it('a run that catches the error of a stopped call is repeated', async () => {
    const start = async () => {
      const Tenants = jobClass(
        'Tenants.bill',
        [WithLock('tenant:{0}', { once: 'March', rememberFor: '1d' })],
        async (tenant: string, lock: Lock) => {
          await sleep(4000);
          lock.assertHeld();
          steps.push(tenant);
        },
        [() => undefined, CurrentLock()],
      );
      const Billing = jobClass('Billing.bill', [cron, WithLock('billing', { catchUp: '1d' })], async () => {
        for (const tenant of 'abc') await Promise.allSettled([instance.app.get(Tenants).bill(tenant)]);
      });
      const instance = await world.start([Tenants, Billing]);
      return instance;
    };
    await deploy(await start(), start);
    expect(steps).toEqual(['b', 'c', 'a']);
  });

  it('a loop that catches the error of a stopped lock around its call is repeated', async () => {
    const start = async (slowTenant?: string) => {
      const bill = (tenant: string) => void steps.push(tenant);
      const Tenants = jobClass('Tenants.bill', [WithLock('tenant:{0}', { oncePerTick: true, catchUp: '1d' })], bill);
      const exportAndBill = (tenant: string) =>
        instance.app.get(LockManager).withLock(`export:${tenant}`, async (lock) => {
          if (tenant === slowTenant) await sleep(20_000);
          lock.assertHeld();
          await instance.app.get(Tenants).bill(tenant);
        });
      const Tasks = jobClass('Tasks.tick', [cron], async () => {
        for (const tenant of 'abc') await Promise.allSettled([exportAndBill(tenant)]);
      });
      const instance = await world.start([Tenants, Tasks]);
      return instance;
    };
    await deploy(await start('b'), start);
    expect(steps.toSorted()).toEqual(['a', 'b', 'c']);
  });

  it('a loop makes all of its calls', async () => {
    await deploy(await startLoop(work), () => startLoop(() => work('new')));
    expect(steps.join()).toBe('a starts,a ends,b starts,b ends,c starts,c ends');
    expect((await world.operator.jobs())[0]!.incomplete).toBeUndefined();
  });

  it('a loop leaves the rest to another instance once a call fails', async () => {
    const old = await startLoop((tenant) => work(tenant).then(() => Promise.reject(new Error('closed'))));
    await deploy(old, () => startLoop(async (tenant) => void steps.push(`new ${tenant}`)));
    expect(steps).toEqual(['a starts', 'a ends', 'new a', 'new b', 'new c']);
  });
});

describe('If the scheduler does not wait', () => {
  beforeEach(() => useScheduler(false));

  it('work with `once` around a loop is not done if the shutdown has skipped a call', async () => {
    const Tenants = jobClass('Tenants.bill', [WithLock('tenant:{0}', { oncePerTick: true })], async () => {});
    const Tasks = jobClass('Tasks.tick', [cron], () =>
      old.app
        .get(LockManager)
        .withLock('all', { once: 'March', rememberFor: '1d', onLost: 'ignore' }, () =>
          sleep(2000).then(() => old.app.get(Tenants).bill('a')),
        ),
    );
    const old = await world.start([Tenants, Tasks]);
    await deploy(old, async () => {});
    expect(await world.operator.isDone('all', 'March')).toBe(false);
  });

  it('the key expires after the application has closed', async () => {
    await deploy(await world.start(method('old')), startNew);
    expect(steps.slice(0, 2)).toEqual(['old starts', 'new starts']);
  });

  it('the run is interrupted, but keeps its key while another hook holds up the shutdown', async () => {
    class Consumer {
      #closed: Promise<unknown> | undefined;
      onApplicationShutdown = () => (this.#closed ??= sleep(30_000));
    }
    await deploy(await world.start([method('old'), Consumer]), startNew);
    expect(steps).toEqual(IN_TURN);
  });
});
