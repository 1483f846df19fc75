import { beforeEach, describe, expect, it } from '@jest/globals';
import { Cron, SchedulerRegistry } from '@nestjs/schedule';
import { MemoryStore, ScheduledTime, WithLock } from 'nestjs-fenced-lock';
import { toJobRow } from '../../../lib/dashboard/job-row.js';
import type { StoreMethod } from 'nestjs-fenced-lock/testing';
import { jobClass, pass, passUntil, setUpApplications, UTC } from '../../support/locks/job-application.js';

const world = setUpApplications();
type Instance = Awaited<ReturnType<typeof world.start>>;

const NAME = 'Billing.bill';
let billed: Date[];

beforeEach(() => void (billed = []));

const at = (time: string) => new Date(`2030-01-01T${time}Z`);
const disconnect = ({ store }: Instance) =>
  Object.keys(store.calls).forEach((method) => store.fail(method as StoreMethod, 'reject'));

function deploy(schedule: string) {
  const decorators = [Cron(schedule, { ...UTC, name: 'billing' }), WithLock('billing', { retryFor: 1 })];
  return world.start(jobClass(NAME, decorators, (time) => billed.push(time), [ScheduledTime()]));
}

const retry = (time: string) => world.operator.retryJob(NAME, { at: at(time), ifIncomplete: true });

describe('A retry with `ifIncomplete`', () => {
  it.each(['returns', 'never returns'])(
    'takes no time of a second schedule for completed whose instance %s',
    async (fate) => {
      await deploy('0 * * * * *');
      const second = await deploy('30 * * * * *');
      await passUntil(at('03:01:10'));
      disconnect(second);
      await passUntil(at('03:05:40'));
      if (fate === 'returns') second.store.heal();
      await passUntil(at('03:07:10'));
      for (const time of ['03:01:30', '03:02:30', '03:03:30']) {
        expect(billed).not.toContainEqual(at(time));
        expect(await retry(time).catch(() => 'unknown')).not.toBe(false);
      }
      for (const time of ['03:00', '03:00:30', '03:02', '03:03']) expect(await retry(time)).toBe(false);
    },
  );

  it('refuses the times at which the job was off, also after it has got a rarer schedule', async () => {
    const first = await deploy('* * * * *');
    const job = first.app.get(SchedulerRegistry).getCronJob('billing');
    await passUntil(at('03:00:10'));
    await job.stop();
    await passUntil(at('03:02:10'));
    job.start();
    await passUntil(at('03:04:10'));
    await first.stop();
    await deploy('*/3 * * * *');
    await passUntil(at('03:09:10'));
    await expect(retry('03:01')).rejects.toThrow('unknown whether');
    for (const time of ['03:00', '03:03', '03:04', '03:06']) expect(await retry(time)).toBe(false);
  });

  it('requests nothing for a moment between two completed times that no schedule has', async () => {
    await deploy('* * * * *');
    await passUntil(at('03:03:10'));
    expect(await retry('03:01:30')).toBe(false);
  });

  it('refuses the latest time if the store has gone back to a snapshot from before its run', async () => {
    const [witness, runner] = [await deploy('0,1 3 * * *'), await deploy('0,1 3 * * *')];
    await pass(5000);
    const snapshot = await world.memory.readLogs();
    await passUntil(at('03:00:55'));
    disconnect(witness);
    await passUntil(at('03:01:01'));
    runner.crash();
    world.memory = new MemoryStore();
    for (const [log, entries] of snapshot) for (const entry of entries) await world.memory.appendToLog(log, entry, 1e9);
    await pass(10_000);
    witness.store.heal();
    await pass(65_000);
    expect((await world.operator.jobs())[0]!.notDone).toMatchObject([{ first: at('03:01'), result: 'unknown' }]);
    await expect(retry('03:01')).rejects.toThrow('unknown whether');
    expect(world.linesWith('--if-incomplete')).toEqual([]);
    const { summary, advisedAction } = toJobRow((await world.operator.recentJobs())[0]!, '');
    expect([summary, advisedAction]).toEqual([expect.stringContaining('is unknown'), undefined]);
    expect(world.linesWith(`--resolve --at ${at('03:01').toISOString()}`)).toHaveLength(1);
    expect(await world.operator.resolveJob(NAME, at('03:01'))).toBe(true);
    expect((await world.operator.jobs())[0]!.notDone).toBeUndefined();
  });
});
