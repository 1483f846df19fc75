import { describe, expect, it } from '@jest/globals';
import { Cron } from '@nestjs/schedule';
import { WithLock } from 'nestjs-fenced-lock';
import { jobs } from '../../../../lib/cli/job-commands.js';
import { parseArguments } from '../../../../lib/cli/usage.js';
import type { Job } from '../../../../lib/jobs/job.js';
import type { JobRecord, RecordedSchedule } from '../../../../lib/jobs/record/job-record.js';
import { spanAt } from '../../../../lib/jobs/record/span.js';
import { isSuperseded } from '../../../../lib/jobs/record/renamed-loops.js';
import { DUE, jobClass, passUntil, setUpApplications, sleep, UTC } from '../../../support/locks/job-application.js';
import { DAY, entry, HOUR, record, schedule, T } from '../record-fixtures.js';

const world = setUpApplications();
const at = (minute: number) => Number(DUE) + minute * 60_000;

async function start(cronJob: string) {
  const options = { oncePerTick: true, catchUp: { within: '3d', times: 'all' } } as const;
  const Reports = jobClass('Reports.send', [WithLock('report:{0}', options)], () => sleep(5000));
  const Tasks = jobClass('Tasks.tick', [Cron('*/5 * * * *', { ...UTC, name: cronJob })], async () => {
    for (const tenant of 'ab') await instance.app.get(Reports).send(tenant);
  });
  const instance = await world.start([Reports, Tasks]);
  return instance;
}

async function rename(stopMinute: number, startMinute: number) {
  const old = await start('old');
  await passUntil(at(stopMinute));
  await old.stop();
  await passUntil(at(startMinute));
  const { health } = await start('new');
  await passUntil(at(16.5));
  return health();
}

describe("A loop with `times: 'all'` whose cron job is renamed", () => {
  it('is one job if no run is open', async () => {
    expect(await rename(1, 2)).toMatchObject({ status: 'up' });
    expect(await world.operator.jobs()).toHaveLength(1);
  });

  it.each([
    ['missed', 1, 6],
    ['interrupted', 0.02, 2],
  ])('keeps reporting a run that the deployment has %s', async (_, stopMinute, startMinute) => {
    expect((await rename(stopMinute, startMinute)).incompleteJobs).toEqual(['Reports.send (old)']);
  });

  it('is found by the name of each cron job', async () => {
    await rename(1, 6);
    const check = (name: string) => jobs(world.operator, parseArguments(['jobs', name, '--check'])!, () => undefined);
    expect([await check('old'), await check('new')]).toEqual([1, 0]);
  });
});

describe('The record of a loop is hidden as that of a renamed one', () => {
  const ALL = { catchesUpAll: true };
  const loop = (variant: string, changes: Partial<RecordedSchedule>, job: Partial<Job> = {}) =>
    record({ schedules: [schedule(changes)] }, { kind: 'called', variant, ...job });
  const successor = (changes: Partial<RecordedSchedule> = {}, job: Partial<Job> = {}) =>
    loop('new', { since: T, lastRun: T + DAY, knownSince: T, ...changes }, job);
  const old = loop('old', {});
  const failure = entry('failed', { time: T - DAY });
  const pause = { at: T - HOUR, by: 'operator', since: T - 2 * DAY, until: T - HOUR };
  const span = (time: number) => ({ ...spanAt(time), schedule: 'daily', result: 'failed', executions: 1 }) as const;

  it.each<[string, JobRecord, JobRecord]>([
    ['if its successor has run since', old, successor()],
    ['also if it has had only the first of the times', old, successor({ lastRun: T })],
    ['also with a miss that its successor has had', { ...loop('old', ALL), times: [entry('missed')] }, successor()],
    [
      'also with a miss in a pause',
      { ...loop('old', ALL), times: [entry('missed', { time: T - DAY })], pause },
      successor(),
    ],
    [
      'also with a given-up time that its successor has had',
      { ...old, ledger: { open: [span(T)], closed: [] } },
      successor(),
    ],
    ['also after a downtime', old, successor({ knownSince: T + DAY })],
    ['also after a failure that the later run covers', { ...old, times: [failure] }, successor()],
  ])('%s', (_, job, other) => {
    expect(isSuperseded(job, [job, other])).toBe(true);
  });

  it.each<[string, JobRecord, JobRecord]>([
    ['it is no loop', loop('old', {}, { kind: 'cron' }), successor()],
    ['it has run at its next time', { ...old, times: [failure, entry('lost')] }, successor()],
    ['its ledger has an earlier run', { ...old, ledger: { open: [span(T - DAY), span(T)], closed: [] } }, successor()],
    [
      'it owes an earlier run',
      { ...loop('old', ALL), times: [entry('done', { time: T - 2 * DAY }), failure] },
      successor(),
    ],
    ['it owes a time from before the other job', loop('old', ALL), successor({ knownSince: T + 1 })],
    ['the other job calls another method', old, successor({}, { id: 'other' })],
    ['the other job has another schedule', old, successor({ text: 'hourly' })],
    ['both jobs have existed at once', loop('old', { seenAt: T + 1 }), successor()],
    ['the other job was registered long before its next time', old, successor({ since: T - HOUR })],
    ['the other job has not run', old, successor({ lastRun: undefined })],
  ])('but not if %s', (_, job, other) => {
    expect(isSuperseded(job, [job, other])).toBe(false);
  });
});
