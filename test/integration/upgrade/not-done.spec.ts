import { beforeEach, describe, expect, it, jest } from '@jest/globals';
import { Cron } from '@nestjs/schedule';
import * as today from 'nestjs-fenced-lock';
import { ArchivingStore } from '../../support/locks/archiving-store.js';
import { loadRelease } from '../../support/releases.js';
import { DUE, jobClass, pass, passUntil, setUpApplications, sleep, UTC } from '../../support/locks/job-application.js';

/** The last release that stores no outcomes. */
const old = await loadRelease('0.7.3');
const world = setUpApplications();
const NAME = 'Billing.bill';
let store: ArchivingStore;
let billed: number[];
let failing: number[];

beforeEach(() => void ([store, billed, failing] = [new ArchivingStore(), [], []]));

const at = (minute: number) => new Date(Number(DUE) + minute * 60_000);
const minuteOf = (time: Date) => (Number(time) - Number(DUE)) / 60_000;
const retry = (minute: number) => new today.LockManager(store).retryJob(NAME, { at: at(minute), ifIncomplete: true });

async function notDone(): Promise<number[][]> {
  const [job] = await new today.LockManager(store).jobs();
  return (job!.notDone ?? []).map(({ first, last }) => [minuteOf(first), minuteOf(last)]);
}

describe.each([
  { name: 'without `catchUp`', options: {}, isKeptInRollback: false },
  {
    name: "with `times: 'all'`",
    options: { catchUp: { within: '1d', times: 'all' } } as const,
    isKeptInRollback: true,
  },
])('Beside a release without outcomes, a job $name', ({ options, isKeptInRollback }) => {
  function start({ WithLock, ScheduledTime, DistributedLockModule: module }: typeof today) {
    function bill(time: Date) {
      if (failing.includes(minuteOf(time))) throw new RangeError();
      billed.push(minuteOf(time));
    }
    const decorators = [Cron('* * * * *', UTC), WithLock('billing', options)];
    return world.start(jobClass(NAME, decorators, bill, [ScheduledTime()]), { module, store });
  }

  it('keeps its times that are not done through a rolling deployment, and completes each once', async () => {
    failing = [1];
    const first = await start(old);
    await passUntil(at(0.5));
    await start(today);
    await passUntil(at(3.5));
    await first.stop();
    await passUntil(at(4.5));
    expect(await notDone()).toEqual([[1, 1]]);
    failing = [];
    expect([await retry(1), await retry(2)]).toEqual([true, false]);
    await passUntil(at(6.5));
    expect([billed.sort(), await notDone()]).toEqual([[0, 1, 2, 3, 4, 5, 6], []]);
  });

  it('calls no time not done that the release has run during a rollback', async () => {
    failing = [1];
    const first = await start(today);
    await passUntil(at(2.5));
    const rolledBack = await start(old);
    await first.stop();
    await passUntil(at(6.5));
    world.lines.length = 0;
    await start(today);
    await rolledBack.stop();
    await passUntil(at(8.5));
    expect(await notDone()).toEqual(isKeptInRollback ? [[1, 1]] : []);
    expect(world.lines.filter((line) => /03:0[2-8]:00/.test(line))).toEqual([]);
    await expect(retry(4)).rejects.toThrow('unknown whether');
    expect(billed).toEqual([0, 2, 3, 4, 5, 6, 7, 8]);
  });

  it('calls no time not done that the release has run while this instance was disconnected', async () => {
    const disconnected = await start(today);
    await start(old);
    await passUntil(at(0.5));
    for (const method of ['acquire', 'readLogs', 'inspect'] as const) disconnected.store.fail(method, 'reject');
    await passUntil(at(4.5));
    disconnected.store.heal();
    await passUntil(at(6.5));
    expect([billed, await notDone()]).toEqual([[0, 1, 2, 3, 4, 5, 6], []]);
    await expect(retry(2)).rejects.toThrow('unknown whether');
  });
});

it('Beside a release without outcomes, no time of a shared backlog is called missed', async () => {
  function start({ WithLock, ScheduledTime, DistributedLockModule: module }: typeof today) {
    const bill = (time: Date) => sleep(200).then(() => billed.push(minuteOf(time)));
    const decorators = [Cron('* * * * *', UTC), WithLock('billing', { catchUp: { within: '1d', times: 'all' } })];
    return world.start(jobClass(NAME, decorators, bill, [ScheduledTime()]), { module, store });
  }
  const first = await start(old);
  await passUntil(at(0.1));
  await first.stop();
  jest.setSystemTime(at(30.2));
  const upgraded = await start(today);
  await pass(1300);
  upgraded.store.fail('acquire', 'reject');
  upgraded.store.fail('readLogs', 'reject');
  await start(old);
  await passUntil(at(31.5));
  upgraded.store.heal();
  await passUntil(at(33.5));
  const [job] = await new today.LockManager(store).jobs();
  expect(billed).toHaveLength(34);
  expect(job!.notDone?.filter(({ result }) => result !== 'unknown') ?? []).toEqual([]);
  expect(world.linesWith('--if-incomplete')).toEqual([]);
  await expect(retry(5)).rejects.toThrow('unknown whether');
});
