import { beforeEach, describe, expect, it, jest } from '@jest/globals';
import { Cron } from '@nestjs/schedule';
import { WithLock, type WithLockDecoratorOptions } from 'nestjs-fenced-lock';
import { DUE, jobClass, MONTHLY, pass, setUpApplications, sleep, UTC } from '../../../support/locks/job-application.js';

const world = setUpApplications();
const ALL = ['daily north', 'daily south', 'weekly north', 'weekly south'];
let sent: string[];

beforeEach(() => void (sent = []));

interface Instance {
  readonly names?: readonly string[];
  readonly schedule?: string | Date;
  readonly options?: WithLockDecoratorOptions;
  /** How much later than the previous one each job makes its calls. */
  readonly gapMs?: number;
  readonly work?: (report: string) => unknown;
}

async function start({ names = ['daily', 'weekly'], schedule = MONTHLY, options, gapMs = 0, work }: Instance = {}) {
  const lock = WithLock('report:{0}', { oncePerTick: true, ...options });
  const Reports = jobClass('Reports.send', [lock], async (tenant: string, { name }: { name: string }) => {
    await sleep(500);
    await work?.(`${name} ${tenant}`);
    sent.push(`${name} ${tenant}`);
  });
  const callers = names.map((name, index) =>
    jobClass(`Tasks${index}.tick`, [Cron(schedule, { ...UTC, name })], async () => {
      await sleep(index * gapMs);
      const reports = instance.app.get(Reports);
      for (const tenant of ['north', 'south']) await reports.send(tenant, { name }).catch(() => undefined);
    }),
  );
  const instance = await world.start([Reports, ...callers]);
  return instance;
}

describe('Two cron jobs that call one `oncePerTick` method for the same time', () => {
  it.each<Instance>([
    {},
    { gapMs: 3000 },
    { schedule: DUE },
    { options: { wait: '1m' } },
    { options: { catchUp: '1d' } },
    { options: { minHold: '2s' } },
  ])('each get their call on one of three instances: %j', async (instance) => {
    for (const _ of [1, 2, 3]) await start(instance);
    await pass(90_000);
    expect([sent.sort(), world.lines]).toEqual([ALL, []]);
  });

  it('leave a third job its own calls', async () => {
    await start({ names: ['daily', 'weekly', 'yearly'], gapMs: 3000 });
    await pass(30_000);
    expect(sent.sort()).toEqual([...ALL, 'yearly north', 'yearly south']);
  });

  it('each get their call at the next time too', async () => {
    await start({ schedule: '* * * * *', gapMs: 2000 });
    await pass(80_000);
    expect(sent.sort()).toEqual([...ALL, ...ALL].sort());
  });

  it('repeat an interrupted call although the other job has completed its own since', async () => {
    let calls = 0;
    const work = async () => {
      if (calls++ > 0) return;
      await world.operator.forceRelease('report:north');
      await sleep(3000);
      throw new RangeError();
    };
    await start({ options: { catchUp: '1d' }, gapMs: 600, work });
    await pass(40_000);
    expect(sent.sort()).toEqual(ALL);
  });

  it('report a call if the store does not say whose its marks are', async () => {
    await start({ gapMs: 3000 });
    await pass(12_000);
    const isDone = world.memory.isDone.bind(world.memory);
    const outage = jest
      .spyOn(world.memory, 'isDone')
      .mockImplementation((key, mark) =>
        mark.startsWith('claim of') ? Promise.reject(new Error()) : isDone(key, mark),
      );
    await pass(3000);
    outage.mockRestore();
    await pass(90_000);
    expect([sent, world.linesWith('report:north').length > 0]).toEqual([['daily north', 'daily south'], true]);
  });

  it.each(['daily north', 'weekly north'])('repeat only the call that has failed: %s', async (failing) => {
    let failures = 0;
    const work = (report: string) => report === failing && failures++ === 0 && Promise.reject(new RangeError());
    for (const _ of [1, 2])
      await start({ options: { catchUp: { within: '1d', retryErrors: true } }, gapMs: 2000, work });
    await pass(90_000);
    expect([sent.sort(), failures]).toEqual([ALL, 2]);
  });

  it('get the calls of the second job on another instance if the first one has crashed', async () => {
    const first = await start({ gapMs: 1e6 });
    await start({ gapMs: 5000 });
    await pass(13_000);
    first.crash();
    await pass(60_000);
    expect(sent.sort()).toEqual(ALL);
  });

  it('double no call beside an instance that does not claim its calls', async () => {
    await start({ names: ['daily'] });
    await start({ gapMs: 3000 });
    await pass(90_000);
    expect(sent).toEqual([...new Set(sent)]);
    expect(sent).toEqual(expect.arrayContaining(['daily north', 'daily south']));
  });

  it('double no call while a deploy renames one of them', async () => {
    await start();
    await start({ names: ['nightly', 'weekly'], gapMs: 3000 });
    await pass(90_000);
    expect(
      sent.map((report) => report.replace('nightly', 'daily')).filter((each) => each.startsWith('daily')),
    ).toHaveLength(2);
  });

  it('share the work that `once` names', async () => {
    await start({ options: { once: 'january', rememberFor: '1d' } });
    await pass(30_000);
    expect(sent).toHaveLength(2);
  });

  it.each([
    [MONTHLY, 2],
    [DUE, 1],
  ])('have a record each only if they recur: %s', async (schedule, records) => {
    await start({ schedule });
    await pass(15_000);
    const logs = [...(await world.memory.readLogs()).keys()];
    expect(logs.filter((log) => log.endsWith(' record'))).toHaveLength(records);
  });
});
