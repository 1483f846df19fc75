import { beforeEach, describe, expect, it } from '@jest/globals';
import { Cron } from '@nestjs/schedule';
import {
  fencedTransaction,
  LockBusyError,
  LockLostError,
  LockManager,
  LockUnavailableError,
  WithLock,
  type Lock,
  type WithLockDecoratorOptions,
} from 'nestjs-fenced-lock';
import { mockFences } from '../../../../lib/testing/mocked-fences.js';
import {
  DUE,
  jobClass,
  MONTHLY,
  pass,
  passUntil,
  setUpApplications,
  sleep,
  UTC,
} from '../../../support/locks/job-application.js';

const world = setUpApplications();
const CATCH_UP = { catchUp: '12h' } as const;
let steps: unknown[];

beforeEach(() => void (steps = []));

interface Run {
  /** The lock of the job. */
  readonly lock: Lock;
  readonly locks: LockManager;
  /** Calls `work` in a method that locks the customer. */
  readonly charge: (customer: number, work: (lock: Lock) => unknown) => Promise<unknown>;
}

async function start(options: WithLockDecoratorOptions, bill: (run: Run) => unknown) {
  const Customers = jobClass('Customers.charge', [WithLock('customer:{0}')], (_, work) => work(LockManager.current()));
  const Billing = jobClass('Billing.bill', [Cron(MONTHLY, UTC), WithLock('billing', options)], () =>
    bill({
      lock: LockManager.current()!,
      locks: instance.app.get(LockManager),
      charge: (customer, work) => instance.app.get(Customers).charge(customer, work),
    }),
  );
  const instance = await world.start([Customers, Billing], { shutdownTimeout: 7 });
  return instance;
}

const results = async () => (await world.operator.jobs())[0]!.runs.map(({ result }) => result).reverse();
const secondsSinceDue = () => Math.round((Date.now() - Number(DUE)) / 1000);
const holdCustomer = (ms: number) => void world.operator.withLock('customer:1', {}, () => sleep(ms));

describe('A run that ends with the refusal of an inner lock', () => {
  const bill = ({ charge }: Run) => {
    steps.push(secondsSinceDue());
    return charge(1, () => undefined);
  };

  it.each([
    ['the short form', '12h'],
    ['a `retryErrors` for other errors', { within: '12h', retryErrors: () => false }],
  ] as const)('is repeated by `catchUp` with %s', async (_, catchUp) => {
    await start({ catchUp }, bill);
    holdCustomer(11_000);
    await passUntil(DUE, 60_000);
    expect(await results()).toEqual(['failed', 'done']);
  });

  it('has the attempts of `retryErrors`, and lets its second pause outlast the `ttl` of that lock', async () => {
    await start(CATCH_UP, bill);
    holdCustomer(300_000);
    await passUntil(DUE, 300_000);
    expect(steps).toEqual([0, 5, 32]);
  });

  describe('that a crashed attempt has left behind', () => {
    async function crashDuringCharge(catchUp: NonNullable<WithLockDecoratorOptions['catchUp']>, ttl: number) {
      const billWith = (work: () => unknown) => (run: Run) => run.locks.withLock('customer:1', { ttl }, work);
      const first = await start(
        { catchUp },
        billWith(() => sleep(3_600_000)),
      );
      await passUntil(DUE, 1000);
      first.crash();
      await start(
        { catchUp },
        billWith(() => steps.push('charged')),
      );
    }

    it.each([
      ['12h', 60],
      ['12h', 120],
      [{ within: '1m', attempts: 2 }, 120],
    ] as const)('is repeated when that lock has expired, with %j and a ttl of %i s', async (catchUp, ttl) => {
      await crashDuringCharge(catchUp, ttl);
      await passUntil(DUE, ttl * 1000 + 15_000);
      expect([await results(), steps]).toEqual([['lost', 'failed', 'done'], ['charged']]);
    });
  });

  it('keeps its usual pauses if the `ttl` of a living holder outlasts `catchUp`', async () => {
    await start({ catchUp: '5m' }, bill);
    void world.operator.withLock('customer:1', { ttl: '10m' }, () => sleep(20_000));
    await passUntil(DUE, 60_000);
    expect([steps, await results()]).toEqual([
      [0, 5, 25],
      ['failed', 'failed', 'done'],
    ]);
  });

  it('is repeated after an outage', async () => {
    const { store } = await start(CATCH_UP, (run) => {
      if (steps.length === 0) store.fail('acquire', 'reject', 1);
      return bill(run);
    });
    await passUntil(DUE, 60_000);
    expect(await results()).toEqual(['failed', 'done']);
  });

  it('is repeated if the store has lost that lock', async () => {
    const forget = () => world.operator.forceRelease('customer:1');
    await start(CATCH_UP, ({ charge }) => charge(1, () => steps.push('charge') === 1 && forget()));
    await passUntil(DUE, 60_000);
    expect(await results()).toEqual(['failed', 'done']);
  });

  it('is repeated by an instance that has found the time done, if the first one has ended', async () => {
    const first = await start(CATCH_UP, bill);
    const late = await start(CATCH_UP, bill);
    late.store.fail('acquire', 'reject', 1);
    holdCustomer(11_000);
    await passUntil(DUE, 1000);
    await first.stop();
    await passUntil(DUE, 20_000);
    expect(await results()).toEqual(['failed', 'done']);
  });

  it.each([
    ['without `catchUp`', {}, new LockBusyError('customer:1', undefined, 0)],
    ['if that lock has exceeded its `maxHold`', CATCH_UP, new LockLostError({ key: 'a', fencingToken: 1 }, 'max-hold')],
    [
      'if the failure is permanent',
      CATCH_UP,
      new LockUnavailableError('a', [{ node: 'a', reason: '', permanent: true }]),
    ],
  ])('is not repeated %s', async (_, options, error) => {
    await start(options, () => Promise.reject(error));
    await passUntil(DUE, 60_000);
    expect(await results()).toEqual(['failed']);
  });

  it('is repeated once for all instances if it is a `oncePerTick` call', async () => {
    const startLoop = async (delayMs: number) => {
      const Tenants = jobClass('Tenants.bill', [WithLock('tenant', { oncePerTick: true, ...CATCH_UP })], () => {
        steps.push(secondsSinceDue());
        return app.get(LockManager).withLock('customer:1', () => undefined);
      });
      const Tasks = jobClass('Tasks.tick', [Cron(MONTHLY, UTC)], async () => {
        await sleep(delayMs);
        await Promise.allSettled([app.get(Tenants).bill()]);
      });
      const { app } = await world.start([Tenants, Tasks]);
    };
    await startLoop(0);
    await startLoop(1000);
    holdCustomer(12_000);
    await passUntil(DUE, 120_000);
    expect(steps).toEqual([0, expect.any(Number)]);
    expect(steps[1]).toBeGreaterThanOrEqual(5);
  });
});

describe('`assertHeld()` of a run in a shutdown', () => {
  /** Returns a job with four steps. `step` must call `work`, which takes 2.5 s. */
  const inSteps =
    (step: (run: Run, work: () => Promise<void>) => unknown = (_, work) => work()) =>
    async (run: Run) => {
      for (const customer of [1, 2, 3, 4].filter((each) => !steps.includes(each))) {
        run.lock.assertHeld();
        await step(run, () => sleep(2500).then(() => void steps.push(customer)));
      }
    };

  /** Shuts the instance down during the first step. */
  async function deploy(options: WithLockDecoratorOptions, bill: (run: Run) => unknown, afterMs = 1000) {
    const { stop } = await start(options, bill);
    await passUntil(DUE, afterMs);
    await Promise.all([stop(), pass(10_000)]);
  }

  it('lets no further step begin, and another instance continues without using an attempt', async () => {
    const options = { catchUp: { within: '12h', attempts: 1 } } as const;
    await deploy(options, inSteps());
    expect(steps).toEqual([1]);
    await start(options, inSteps());
    await pass(30_000);
    expect(steps).toEqual([1, 2, 3, 4]);
    expect(await results()).toEqual(['lost', 'done']);
  });

  it('leaves the run incomplete if the method catches the error, and ends neither the lock nor its signal', async () => {
    await deploy(CATCH_UP, async (run) => {
      const { lock, charge } = run;
      const error = await inSteps()(run).catch((reason: unknown) => reason);
      await lock.renew();
      await charge(1, () => steps.push(error, lock.held, lock.signal.aborted));
    });
    expect(steps).toEqual([1, expect.objectContaining({ code: 'LOCK_LOST', reason: 'shutdown' }), true, false]);
    expect((await world.operator.jobs())[0]!.incomplete).toMatchObject({ result: 'lost', retry: 'catchUp' });
  });

  it('says that the run stops, and not that its lock has ended', async () => {
    await deploy(CATCH_UP, (run) => inSteps()(run).catch((error: Error) => steps.push(error.message, error.stack)));
    expect(steps).toEqual([
      1,
      expect.stringMatching(/^The run stops before its next step/),
      expect.stringMatching(/^\w+: The run that holds lock "billing" stops before its next step/),
    ]);
  });

  const database = { transaction: undefined };
  mockFences(database, {});

  it.each<[string, (run: Run, work: () => Promise<void>) => Promise<unknown>]>([
    ['a locked method', ({ charge }, work) => charge(1, work)],
    ['a call that has re-entered its lock', ({ locks }, work) => locks.withLock('billing', { reentrant: true }, work)],
    ['a guarded transaction', ({ lock }, work) => fencedTransaction(database, lock, work)],
    [
      'a lock from `acquire`',
      async ({ locks }, work) => {
        const lock = await locks.acquire('customer:1');
        await work().finally(() => lock.release());
      },
    ],
  ])('does not throw in %s, but after it', async (_, open) => {
    const step = (run: Run, work: () => Promise<void>) =>
      open(run, async () => {
        await work();
        run.lock.assertHeld();
        steps.push('saved');
      });
    await deploy(CATCH_UP, inSteps(step));
    expect(steps).toEqual([1, 'saved']);
  });

  it.each([
    ['has no `catchUp`', {}],
    ['is at the end of its `catchUp`', { catchUp: '4s' }],
  ] as const)('throws only at the timeout if the job %s', async (_, options) => {
    await deploy(options, inSteps());
    expect(steps).toEqual([1, 2, 3]);
  });

  it('throws only at the timeout in a run for an earlier time, which nothing repeats', async () => {
    const { stop } = await start(CATCH_UP, inSteps());
    await pass(1000);
    await world.operator.retryJob('Billing.bill', { at: new Date('2029-11-01T03:00Z') });
    while (steps.length === 0) await pass(100);
    await Promise.all([stop(), pass(10_000)]);
    expect(steps).toEqual([1, 2, 3, 4]);
  });
});

describe('The `maxHold` of a job', () => {
  const LIMITED = { maxHold: 4, ttl: 3 };
  /** Notes when and why the signal aborts. */
  const hang = ({ signal }: Lock) =>
    new Promise((resolve) => signal.addEventListener('abort', resolve)).then(() =>
      steps.push(secondsSinceDue(), signal.reason.reason),
    );

  it.each<[string, (run: Run) => unknown]>([
    ['a locked method', ({ charge }) => charge(1, hang)],
    ['a locked method inside of another one', ({ charge }) => charge(2, () => charge(1, hang))],
    ['one of several parallel calls', ({ charge }) => Promise.all([charge(1, hang), charge(2, () => undefined)])],
    ['a lock from `acquire`', async ({ locks }) => hang(await locks.acquire('customer:1'))],
  ])('ends %s one ttl later', async (_, bill) => {
    await start(LIMITED, bill);
    await passUntil(DUE, 20_000);
    expect(steps).toEqual([7, 'max-hold']);
    expect(await world.operator.isLocked('customer:1')).toBe(false);
    expect(world.linesWith('a scheduled job awaits it')).not.toEqual([]);
  });

  it('spares the healthy steps of a slow run, and ends a later one that hangs', async () => {
    await start(LIMITED, async ({ charge }) => {
      for (let step = 0; step < 5; step++) await charge(1, () => sleep(2400));
      await charge(1, hang);
    });
    await passUntil(DUE, 20_000);
    expect(steps).toEqual([15, 'max-hold']);
  });

  it.each<[string, (run: Run) => unknown]>([
    ['does not await', ({ charge }) => (void charge(1, hang).catch(() => undefined), sleep(30_000))],
    ['has left behind at its end', ({ charge }) => Promise.race([charge(1, hang), sleep(5000)])],
  ])('spares a lock that the job %s', async (_, bill) => {
    await start(LIMITED, bill);
    await passUntil(DUE, 20_000);
    expect([steps, await world.operator.isLocked('customer:1')]).toEqual([[], true]);
  });

  it('ends nothing if the lock of the job was lost for another reason', async () => {
    await start(LIMITED, ({ charge }) => charge(1, hang));
    await passUntil(DUE, 500);
    await world.operator.forceRelease('billing');
    await passUntil(DUE, 20_000);
    expect([steps, await world.operator.isLocked('customer:1')]).toEqual([[], true]);
  });
});
