import { describe, expect, it } from '@jest/globals';
import { Cron } from '@nestjs/schedule';
import { LockManager, WithLock } from 'nestjs-fenced-lock';
import { toJobRow } from '../../../../lib/dashboard/job-row.js';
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
import { NAME, setUpTenants } from '../tenant-loop.js';

const world = setUpApplications();
const { tenants, startLoop } = setUpTenants(world);
const ALL = [0, 1, 2];

const readJob = async () => (await world.operator.jobs())[0]!;

async function afterRegularRun(options: Parameters<typeof startLoop>[0] = {}, instances = 1, schedule = MONTHLY) {
  tenants.count = ALL.length;
  const first = await startLoop(options, { schedule });
  for (let count = 1; count < instances; count++) await startLoop(options);
  await passUntil(DUE, 10_000);
  tenants.started.length = tenants.done.length = world.lines.length = 0;
  return { ...first, locks: first.app.get(LockManager) };
}

describe('runJob for a job with `oncePerTick`', () => {
  it.each([{}, { catchUp: '3d' }, { catchUp: { within: '3d', times: 'all' } }, { minHold: '1h' }] as const)(
    'makes each call once on three instances, with %j',
    async (options) => {
      const { locks } = await afterRegularRun(options, 3);
      const before = await readJob();
      const answers = await Promise.all([locks.runJob(NAME), world.operator.runJob(NAME)]);
      await pass(130_000);
      const job = await readJob();
      expect([answers, tenants.done, job.incomplete, world.lines]).toEqual([
        ['started', 'requested'],
        ALL,
        undefined,
        [],
      ]);
      expect(job.runs.filter(({ byHand }) => byHand)).toMatchObject(
        ALL.map(() => ({ result: 'done', scheduledAt: DUE })),
      );
      expect(Number(job.lastSuccess)).toBeGreaterThan(Number(before.lastSuccess));
      await locks.runJob(NAME);
      await pass(1000);
      expect(tenants.done).toEqual([...ALL, ...ALL]);
    },
  );

  it('is running until its last call has ended', async () => {
    const { locks } = await afterRegularRun({}, 2);
    tenants.workMs = 30_000;
    await locks.runJob(NAME);
    await pass(70_000);
    expect([await world.operator.runJob(NAME), (await readJob()).incomplete]).toEqual(['running', undefined]);
    await pass(130_000);
    expect(tenants.started).toEqual(ALL);
  });

  it('completes a failed time, also in a pause', async () => {
    tenants.broken.add(1);
    const { locks } = await afterRegularRun();
    tenants.broken.clear();
    await locks.pauseJob(NAME);
    expect([await locks.runJob(NAME), await locks.runJob(NAME, { evenIfPaused: true })]).toEqual(['paused', 'started']);
    await pass(5000);
    const { incomplete, notDone, paused } = await readJob();
    expect([tenants.done, incomplete, notDone, paused]).toEqual([ALL, undefined, undefined, expect.anything()]);
  });

  it('reports a failed call that the loop has caught, and refuses a retry that would repeat the others', async () => {
    const { locks } = await afterRegularRun({ catchUp: '3d' });
    tenants.broken.add(1);
    await locks.runJob(NAME);
    await pass(130_000);
    expect(tenants.started).toEqual(ALL);
    expect((await readJob()).incomplete).toMatchObject({ result: 'failed', requested: true, resolveOnly: true });
    expect(world.linesWith('An extra run')).toEqual([expect.stringContaining('"tenant:1" has failed')]);
    await expect(locks.retryJob(NAME)).rejects.toThrow('before any run by hand');
    expect(toJobRow((await locks.recentJobs())[0]!, '')).toMatchObject({ canRun: true, advisedAction: 'resolve' });
  });

  it('waits for other work with the key of a call', async () => {
    const { locks } = await afterRegularRun();
    void world.operator.withLock('tenant:1', {}, () => sleep(5000));
    await locks.runJob(NAME);
    await pass(10_000);
    expect([tenants.done, (await readJob()).incomplete]).toEqual([ALL, undefined]);
  });

  it('loses no call of its own, and none of a regular run that begins meanwhile', async () => {
    const { locks } = await afterRegularRun({}, 1, '* * * * *');
    tenants.workMs = 3000;
    await passUntil(new Date(Number(DUE) + 58_000), 0);
    await locks.runJob(NAME);
    await pass(40_000);
    const { incomplete, notDone } = await readJob();
    expect([tenants.done.toSorted((a, b) => a - b), incomplete, notDone]).toEqual([
      [0, 0, 1, 1, 2, 2],
      undefined,
      undefined,
    ]);
  });

  it('is reported as lost after a crash, and not repeated', async () => {
    const { locks, crash } = await afterRegularRun({ catchUp: '3d' });
    tenants.hanging.add(1);
    await locks.runJob(NAME);
    await pass(1000);
    crash();
    await startLoop();
    await pass(130_000);
    expect([tenants.started, (await readJob()).incomplete]).toMatchObject([
      [0, 1],
      { result: 'lost', requested: true },
    ]);
  });

  it('goes on during a shutdown', async () => {
    const { locks, stop } = await afterRegularRun();
    tenants.workMs = 100;
    await locks.runJob(NAME);
    await pass(50);
    await stop();
    expect([tenants.done, (await readJob()).incomplete]).toEqual([ALL, undefined]);
  });

  it('leaves out the other methods that the cron job calls, and counts a second try', async () => {
    const calls: string[] = [];
    const options = { oncePerTick: true, catchUp: '3d' } as const;
    const Mail = jobClass('Mail.send', [WithLock('mail', options)], () => {
      if (calls.push('mail') === 3) throw new Error('Declined');
    });
    const Bills = jobClass('Bills.bill', [WithLock('bills', options)], () => calls.push('bill'));
    const Tasks = jobClass('Tasks.tick', [Cron(MONTHLY, UTC)], async () => {
      await app.get(Bills).bill();
      await app
        .get(Mail)
        .send()
        .catch(() => app.get(Mail).send());
    });
    const { app } = await world.start([Mail, Bills, Tasks]);
    await passUntil(DUE, 10_000);
    await app.get(LockManager).runJob('Mail.send');
    await pass(70_000);
    expect(calls).toEqual(['bill', 'mail', 'mail', 'mail']);
    expect((await world.operator.jobs()).map(({ incomplete }) => incomplete)).toEqual([undefined, undefined]);
  });
});

describe('runJob for such a job that has never run', () => {
  const FULL_NAME = `${NAME} (Tasks.tick)`;

  it('runs it under the name of its method and its cron job, also once `jobs()` shortens that', async () => {
    tenants.count = ALL.length;
    const locks = (await startLoop()).app.get(LockManager);
    expect([await locks.jobs(), await locks.runJob(FULL_NAME)]).toEqual([[], 'started']);
    await pass(200);
    expect([tenants.done, await readJob()]).toMatchObject([ALL, { name: NAME }]);
    await passUntil(DUE, 10_000);
    await world.operator.runJob(FULL_NAME);
    await pass(130_000);
    expect([tenants.done, (await readJob()).incomplete, world.lines]).toEqual([
      [...ALL, ...ALL, ...ALL],
      undefined,
      [],
    ]);
  });

  it.each(['Tasks.tick', NAME, `${NAME} (another)`])('explains that name after %j', async (name) => {
    const locks = (await startLoop()).app.get(LockManager);
    await expect(locks.runJob(name)).rejects.toThrow("as in 'Reports.send (report-north)'");
  });
});
