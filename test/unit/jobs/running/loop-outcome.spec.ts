import { beforeEach, describe, expect, it } from '@jest/globals';
import { Cron, SchedulerRegistry } from '@nestjs/schedule';
import { CronJob } from 'cron';
import { WithLock, type WithLockDecoratorOptions } from 'nestjs-fenced-lock';
import { jobs } from '../../../../lib/cli/job-commands.js';
import type { CliArguments } from '../../../../lib/cli/usage.js';
import { DUE, jobClass, MONTHLY, pass, setUpApplications, sleep, UTC } from '../../../support/locks/job-application.js';

const world = setUpApplications();
const { linesWith } = world;
const NAME = 'Invoices.bill';
const TENANTS = ['a', 'b', 'c'];
const REPEATS_ERRORS = { catchUp: { within: '3d', retryErrors: true } } as const;
type Bill = (tenant: string) => Promise<void>;
let started: string[];

beforeEach(() => void (started = []));

const billAll = async (bill: Bill) => {
  for (const tenant of TENANTS) await bill(tenant);
};
const status = async () => (await world.operator.jobs())[0]!;

interface LoopOptions {
  readonly options?: WithLockDecoratorOptions;
  readonly schedule?: string;
  readonly work?: (tenant: string) => unknown;
  readonly scheduler?: '@Cron' | 'addCronJob';
  readonly waitForCompletion?: boolean;
}

async function startLoop(loop: (bill: Bill) => unknown, settings: LoopOptions = {}) {
  const {
    options,
    schedule = MONTHLY,
    work = () => sleep(100),
    scheduler = '@Cron',
    waitForCompletion = false,
  } = settings;
  const Invoices = jobClass(NAME, [WithLock('tenant:{0}', { oncePerTick: true, ...options })], (tenant) => {
    started.push(tenant);
    return work(tenant);
  });
  const onTick = () => loop((tenant) => instance.app.get(Invoices).bill(tenant)) as void;
  class Tasks {
    @Cron(schedule, { ...UTC, waitForCompletion })
    tick() {
      return onTick();
    }
  }
  const instance = await world.start(scheduler === '@Cron' ? [Invoices, Tasks] : Invoices);
  if (scheduler === 'addCronJob') {
    const job = CronJob.from({ cronTime: schedule, ...UTC, onTick, errorHandler: () => undefined });
    instance.app.get(SchedulerRegistry).addCronJob('tasks', job);
    job.start();
  }
  return instance;
}

/** Returns a loop that throws after its first call, the first `count` times. */
function throwing(count: number) {
  return async (bill: Bill) => {
    await bill('a');
    if (count-- > 0) throw new RangeError();
    for (const tenant of ['b', 'c']) await bill(tenant);
  };
}

describe.each(['@Cron', 'addCronJob'] as const)('A loop of %s', (scheduler) => {
  it('has failed if it throws between its calls', async () => {
    const { health } = await startLoop(throwing(1), { scheduler });
    await pass(20_000);
    expect((await status()).incomplete).toEqual({ scheduledAt: DUE, result: 'failed', attempts: 1, resolveOnly: true });
    expect([started, (await health()).incompleteJobs]).toEqual([['a'], [NAME]]);
  });

  it('is repeated after that with `retryErrors`, without its completed calls', async () => {
    await startLoop(throwing(2), { scheduler, options: REPEATS_ERRORS });
    await pass(60_000);
    expect([started, (await status()).incomplete]).toEqual([TENANTS, undefined]);
  });

  it.each<[string, (bill: Bill) => unknown]>([
    ['returns no promise', (bill) => void billAll(bill)],
    ['returns no promise for its only call', (bill) => void bill('a')],
    ['resolves before its calls', async (bill) => void billAll(bill)],
  ])('gets one warning if it %s', async (_, loop) => {
    await startLoop(loop, { scheduler, schedule: '* * * * *' });
    await pass(80_000);
    expect(world.lines).toEqual([expect.stringContaining('does not wait for these calls')]);
  });
});

describe('A loop', () => {
  it.each([0, 500])('is done if one instance completes it, although it throws on another after %i ms', async (ms) => {
    await startLoop((bill) =>
      bill('a')
        .then(() => sleep(ms))
        .then(() => Promise.reject(new RangeError())),
    );
    await startLoop(billAll);
    await pass(80_000);
    expect([started, (await status()).incomplete]).toEqual([TENANTS, undefined]);
  });

  it.each([{}, { catchUp: '3d' }])('is done without any call, and is not overdue later: %j', async (options) => {
    let loops = 0;
    await startLoop(async (bill) => loops++ === 0 && billAll(bill), { options, schedule: '* * * * *' });
    await pass(300_000);
    expect([loops, world.lines]).toEqual([5, []]);
    const { incomplete, overdue, missed } = await status();
    expect([incomplete, overdue, missed]).toEqual([undefined, false, []]);
  });

  it('is not done for a time at which `waitForCompletion` has kept it from starting', async () => {
    const loop = (bill: Bill) => billAll(bill).then(() => sleep(1_230_000));
    await startLoop(loop, { schedule: '*/20 * * * *', waitForCompletion: true, options: { ttl: 600 } });
    await pass(1_260_000);
    expect((await status()).incomplete).toMatchObject({ scheduledAt: new Date(Number(DUE) + 1_200_000), attempts: 0 });
  });

  it('is not done if a shutdown has refused its calls', async () => {
    const settings = { schedule: '*/20 * * * *', options: { catchUp: '10m' } } as const;
    const first = await startLoop((bill) => sleep(500).then(() => billAll(bill)), settings);
    await pass(1_210_100);
    await first.stop();
    expect(started).toEqual(TENANTS);
    await startLoop(billAll, settings);
    await pass(40_000);
    expect(started).toEqual([...TENANTS, ...TENANTS]);
  });

  it('uses no attempt if it throws during a shutdown', async () => {
    const options = { catchUp: { within: '3d', attempts: 1 } } as const;
    const closing = (bill: Bill) =>
      bill('a')
        .then(() => sleep(300))
        .then(() => Promise.reject(new RangeError()));
    const first = await startLoop(closing, { options });
    await pass(10_200);
    await first.stop();
    await startLoop(billAll, { options });
    await pass(40_000);
    expect([started, (await status()).incomplete]).toEqual([TENANTS, undefined]);
  });

  it('reports a key that is still taken at the next scheduled time', async () => {
    await startLoop(billAll, { schedule: '*/2 * * * *' });
    void world.operator.withLock('tenant:b', {}, () => sleep(135_000));
    await pass(140_000);
    expect(linesWith('03:00:00 UTC')).toEqual([expect.stringContaining('only some of its calls')]);
  });

  it('is reported if a call hangs after `maxHold`', async () => {
    await startLoop(billAll, { options: { maxHold: '3s' }, work: () => new Promise(() => undefined) });
    await pass(50_000);
    expect((await status()).incomplete).toMatchObject({ scheduledAt: DUE, attempts: 1 });
  });
});

describe('The command `jobs`', () => {
  const print = async () => {
    let output = '';
    await jobs(world.operator, { key: '' } as CliArguments, (text) => (output += text));
    return output;
  };

  it('shows a loop as running between its calls', async () => {
    await startLoop((bill) => bill('a').then(() => sleep(60_000)));
    await pass(20_000);
    expect(await print()).toMatch(/ running /);
    await pass(60_000);
    expect(await print()).toMatch(/ done /);
  });

  it('names a crashed call beside a failed one', async () => {
    const work = (tenant: string) => (tenant === 'a' ? Promise.reject(new RangeError()) : sleep(60_000));
    const instance = await startLoop((bill) => Promise.allSettled([bill('a'), bill('b')]), { work });
    await pass(20_000);
    instance.crash();
    await pass(120_000);
    const output = await print();
    for (const key of ['"tenant:a"', '"tenant:b"']) expect(output).toContain(key);
  });
});

describe('A call whose instance has crashed', () => {
  it.each([
    ['starts at most once without `catchUp`', {}, ['a', 'b', 'c'], 'lost'],
    ['also if the next instance waits for its key', { wait: '20s' }, ['a', 'b', 'c'], 'lost'],
    ['starts again with `catchUp`', { catchUp: '1d' }, ['a', 'b', 'b', 'c'], undefined],
  ] as const)('%s', async (_, options, expected, result) => {
    const first = await startLoop(billAll, { options, work: (tenant) => sleep(tenant === 'b' ? 1e9 : 100) });
    await startLoop((bill) => sleep('wait' in options ? 2000 : 10_000).then(() => billAll(bill)), { options });
    await pass(11_000);
    first.crash();
    await pass(60_000);
    expect([started, (await status()).incomplete?.result]).toEqual([expected, result]);
    expect(linesWith('"tenant:b" for 2030-01-01 03:00:00 UTC has started before')).toHaveLength(result ? 1 : 0);
  });

  it('does not start in an outage that keeps its start from being stored, but after it', async () => {
    const { store } = await startLoop(billAll);
    store.fail('markDone', 'reject');
    await pass(30_000);
    expect(started).toEqual([]);
    store.heal();
    await pass(30_000);
    expect([started, (await status()).incomplete]).toEqual([TENANTS, undefined]);
  });
});
