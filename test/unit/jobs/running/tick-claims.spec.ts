import { beforeEach, describe, expect, it, jest } from '@jest/globals';
import { Cron, Interval } from '@nestjs/schedule';
import { LockManager, WithLock, type LockDefaults, type WithLockDecoratorOptions } from 'nestjs-fenced-lock';
import { HandlerUnit } from '../../../../lib/nest/calls/handler-unit.js';
import { jobClass, pass, setUpApplications, sleep, UTC } from '../../../support/locks/job-application.js';

const world = setUpApplications();
let runs: number;
let errors: Error[];

beforeEach(() => void ([runs, errors] = [0, []]));

const work = () => sleep(20).then(() => void runs++);
type Code = (locks: LockManager, callService: () => Promise<void>) => unknown;

/** Starts instances whose job runs each minute: the second while the first holds its key, and the third after it. */
async function startThree(code: Code, options: WithLockDecoratorOptions = {}, defaults: LockDefaults = {}) {
  for (const lateMs of [0, 10, 700]) {
    const Mail = jobClass('Mail.send', [WithLock('mail', options)], work);
    const Tasks = jobClass('Tasks.tick', [Cron('* * * * *', UTC)], async () => {
      await sleep(lateMs);
      try {
        await code(app.get(LockManager), () => app.get(Mail).send());
      } catch (error) {
        errors.push(error as Error);
      }
    });
    const { app } = await world.start([Mail, Tasks], { defaults });
  }
}

async function startEach(schedule: MethodDecorator, delaysMs: number[], code: (locks: LockManager) => unknown) {
  for (const lateMs of delaysMs) {
    const Tasks = jobClass('Tasks.tick', [schedule], () => sleep(lateMs).then(() => code(app.get(LockManager))));
    const { app } = await world.start(Tasks);
  }
}

const withTryAcquire: Code = async (locks) => {
  await using lock = await locks.tryAcquire('mail');
  if (lock) await work();
};

describe('A lock inside of a cron job without the decorator', () => {
  it('goes to one instance for each time with `tryAcquire`, whatever `wait` the module has', async () => {
    await startThree(withTryAcquire, {}, { wait: 5 });
    await pass(80_000);
    expect([runs, errors, world.lines]).toEqual([2, [], []]);
  });

  it.each<[string, Code]>([
    ['withLock', (locks) => locks.withLock('mail', work)],
    ['`wait: 0`', (locks) => locks.withLock(['mail', 'post'], { wait: 0 }, work)],
    ['a service', (_, callService) => callService()],
    ['a slot around it', (locks, callService) => locks.withLock('senders', { slots: 3 }, callService)],
  ])('is busy on the other instances, which learn how to opt out: %s', async (_, code) => {
    await startThree(code);
    await pass(20_000);
    const error = {
      code: 'LOCK_BUSY',
      fullMessage: expect.stringMatching(/"Tasks.tick".*`wait`.*`oncePerTick: false`/),
    };
    expect([runs, errors, world.lines]).toMatchObject([1, [error, error], []]);
    expect(await world.operator.isLocked('mail')).toBe(false);
  });

  it('is free for other callers and other jobs, and for the same instance again', async () => {
    await startThree((locks) => locks.withLock('mail', work).then(() => locks.withLock('mail', work)));
    const Other = jobClass('Other.tick', [Cron('* * * * *', UTC)], () =>
      sleep(2000).then(() => app.get(LockManager).withLock('mail', work)),
    );
    const { app } = await world.start(Other);
    await pass(20_000);
    await Promise.all([app.get(LockManager).withLock('mail', work), pass(100)]);
    expect(runs).toBe(4);
  });

  it.each<[string, Code, WithLockDecoratorOptions, number]>([
    ['`wait`', (_, callService) => callService(), { wait: 5 }, 3],
    ['`oncePerTick: false`', (_, callService) => callService(), { oncePerTick: false }, 2],
    ['that option in the manager', (locks) => locks.withLock('mail', { oncePerTick: false }, work), {}, 2],
    ['an outer lock that waits', (locks, callService) => locks.withLock('outer', { wait: 5 }, callService), {}, 3],
  ])('goes to each instance that finds it free with %s', async (_, code, options, expected) => {
    await startThree(code, options);
    await pass(20_000);
    expect([runs, world.lines]).toEqual([expected, []]);
  });

  it('goes to each instance if a listener takes it, because nobody would repeat its event', async () => {
    await startThree((_, callService) => new HandlerUnit().run(callService));
    await pass(20_000);
    expect([runs, errors, world.lines]).toEqual([3, [], []]);
  });

  it('is not claimed by a timer that outlasts the job', async () => {
    let timers = 0;
    await startThree((_, callService) => void (timers++ < 3 && sleep(70_000 + timers * 1000).then(callService)));
    await pass(90_000);
    expect(runs).toBe(3);
  });

  it('goes to one instance if the job does not await it', async () => {
    await startThree((locks) => void sleep(1000).then(() => withTryAcquire(locks, work)));
    await pass(20_000);
    expect(runs).toBe(1);
  });

  it('goes to one instance, also if a slow one asks for it many minutes later', async () => {
    await startEach(Cron('0 * * * *', UTC), [0, 200_000], (locks) => withTryAcquire(locks, work));
    await pass(220_000);
    expect(runs).toBe(1);
  });

  it('goes to each instance that finds it free in an interval, which has no scheduled time', async () => {
    await startEach(Interval(10_000), [0, 1000], (locks) => locks.withLock('mail', work));
    await pass(15_000);
    expect([runs, world.lines]).toEqual([2, []]);
  });

  it('goes to each instance that has other work for `once`', async () => {
    let letters = 0;
    await startThree((locks) =>
      locks.withLock('mail', { once: `letter ${++letters}`, rememberFor: '1d', wait: 0 }, work),
    );
    await pass(20_000);
    expect(runs).toBe(2);
  });

  it('is refused if it is lost before the store has the claim', async () => {
    await startEach(Cron('* * * * *', UTC), [0], (locks) => locks.withLock('mail', work));
    jest.spyOn(world.memory, 'markDone').mockResolvedValue(false);
    await pass(11_000);
    expect([runs, world.linesWith('LockUnavailableError').length]).toEqual([0, 1]);
  });

  it('is refused, and released, if the claim cannot be read', async () => {
    const Tasks = jobClass('Tasks.tick', [Cron('* * * * *', UTC)], () => withTryAcquire(app.get(LockManager), work));
    const { app, store } = await world.start(Tasks);
    store.fail('isDone', 'reject');
    await pass(11_000);
    expect([runs, await world.operator.isLocked('mail')]).toEqual([0, false]);
    expect(world.linesWith('LockUnavailableError')).toHaveLength(1);
  });
});
