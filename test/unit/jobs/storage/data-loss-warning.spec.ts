import { beforeEach, describe, expect, it, jest } from '@jest/globals';
import { Cron } from '@nestjs/schedule';
import { LockManager, MemoryStore, WithLock, type LockStore } from 'nestjs-fenced-lock';
import { toJobContext } from '../../../../lib/jobs/job.js';
import { JobHistory } from '../../../../lib/jobs/storage/job-history.js';
import { JobRecords } from '../../../../lib/jobs/storage/job-records.js';
import { recordLogOf } from '../../../../lib/jobs/storage/record-format.js';
import { recordIdOf } from '../../../../lib/jobs/record/job-record.js';
import { ArchivingStore } from '../../../support/locks/archiving-store.js';
import { jobClass, MONTHLY, pass, setUpApplications, sleep, UTC } from '../../../support/locks/job-application.js';
import { PHRASES } from '../../../support/phrases.js';
import { DAILY, DAY, HOUR, record, T } from '../record-fixtures.js';

const world = setUpApplications();
const MINUTE = 60_000;
const EACH_MINUTE = '* * * * *';

const warnings = (): string[] => world.linesWith(PHRASES.dataLoss);
const flush = (): void => void (world.memory = new MemoryStore());

function job(name: string, schedule: string, key = name, work: () => unknown = () => undefined) {
  return jobClass(name, [Cron(schedule, UTC), WithLock(key)], work);
}

describe('A store that has lost its data', () => {
  it('causes one warning for all jobs, and another one for a loss an hour later', async () => {
    await world.start([job('A.run', EACH_MINUTE), job('B.run', '20 */5 * * * *'), job('C.run', MONTHLY)]);
    await pass(MINUTE);
    flush();
    await pass(HOUR);
    expect(warnings()).toEqual([
      expect.stringMatching(/Completion markers.*pauses.*cache\.clear\(\).*eviction.*restart.*docs\/runbook\.md/),
    ]);
    flush();
    await pass(2 * MINUTE);
    expect(warnings()).toHaveLength(2);
  });

  it('is reported if its only job is paused', async () => {
    await world.start(job('A.run', MONTHLY));
    await pass(MINUTE);
    await world.operator.pauseJob('A.run');
    await pass(2 * MINUTE);
    flush();
    await pass(2 * MINUTE);
    expect(warnings()).toHaveLength(1);
  });

  it('is reported if its only job is running', async () => {
    await world.start(job('A.run', MONTHLY, 'a', () => sleep(20_000)));
    await pass(15_000);
    flush();
    await pass(2 * MINUTE);
    expect(warnings()).toHaveLength(1);
  });
});

describe('An application on a healthy store reports no loss', () => {
  it('after an operator has forgotten a job', async () => {
    await world.start([job('A.run', EACH_MINUTE), job('B.run', MONTHLY)]);
    await pass(MINUTE);
    for (const name of ['A.run', 'B.run']) expect(await world.operator.forgetJob(name)).toBe(true);
    await pass(3 * MINUTE);
    expect(warnings()).toEqual([]);
  });

  it.each([
    ['name', 'B.run', 'a', EACH_MINUTE],
    ['key', 'A.run', 'b', EACH_MINUTE],
    ['schedule', 'A.run', 'a', '30 * * * * *'],
  ])('during a deploy that changes the %s of a job', async (_, name, key, schedule) => {
    const old = await world.start(job('A.run', EACH_MINUTE, 'a'));
    await pass(MINUTE);
    await world.start(job(name, schedule, key));
    await pass(3 * MINUTE);
    await old.stop();
    await pass(3 * MINUTE);
    expect(warnings()).toEqual([]);
  });

  it.each([-HOUR, 30_000, HOUR])('beside an instance whose clock differs by %i ms', async (offsetMs) => {
    const store = new ArchivingStore();
    const withOtherClock = new Proxy<LockStore>(store, {
      get: (_, name) => {
        const member: unknown = name === 'clockCorrection' ? () => offsetMs : Reflect.get(store, name);
        return typeof member === 'function' ? member.bind(store) : member;
      },
    });
    for (const each of [store, withOtherClock]) await world.start(job('A.run', EACH_MINUTE), { store: each });
    await pass(5 * MINUTE);
    expect(warnings()).toEqual([]);
  });
});

describe('A record that a read does not find', () => {
  const stored = record();
  const { label } = stored;
  const log = recordLogOf(recordIdOf(label));
  const warn = jest.fn();
  let store: ArchivingStore;

  beforeEach(() => {
    jest.setSystemTime(T);
    warn.mockClear();
    store = new ArchivingStore();
  });

  function newInstance({ hasJob = true } = {}): JobRecords {
    const history = new JobHistory(toJobContext(new LockManager(store, { log: { warn } }).context));
    return new JobRecords(history, () => (hasJob ? [{ job: label, schedule: DAILY }] : []));
  }

  const write = (records: JobRecords, changes: Parameters<typeof record>[0] = {}): Promise<void> =>
    records.update(label, () => ({ ...record(changes), label: { ...label, at: Date.now() } }));

  async function readAt(time: number, records: JobRecords): Promise<void> {
    jest.setSystemTime(time);
    await records.read([records.of(label)]);
  }

  async function replaceRecord(entries: readonly string[]): Promise<void> {
    await store.logArchive.replace(log, (await store.readLogs()).get(log)!, entries, DAY);
  }

  it('is reported for as long as it must be kept', async () => {
    const records = newInstance();
    await write(records, { success: { at: T, overdueAt: T + 300 * DAY } });
    await readAt(T + 200 * DAY, records);
    await replaceRecord([]);
    await readAt(T + 200 * DAY + MINUTE, records);
    expect(warn).toHaveBeenCalledTimes(1);
  });

  it('is not reported if it has expired', async () => {
    const records = newInstance();
    await write(records);
    for (let day = 1; (await store.readLogs()).size > 0; day++) await readAt(T + day * DAY, records);
    expect(warn).not.toHaveBeenCalled();
  });

  it('is not reported if another instance has ended its pause, and it has expired since the last read', async () => {
    const records = newInstance();
    await write(records, { pause: { at: T, by: 'operator', since: T } });
    await write(newInstance());
    await readAt(T + 40 * DAY, records);
    expect((await store.readLogs()).size).toBe(0);
    expect(warn).not.toHaveBeenCalled();
  });

  it('is not reported if that read was sent before another instance has first written it', async () => {
    const records = newInstance();
    let answer!: (logs: Map<string, string[]>) => void;
    jest.spyOn(store, 'readLogs').mockReturnValueOnce(new Promise((resolve) => (answer = resolve)));
    const slowRead = readAt(T, records);
    await write(newInstance());
    await readAt(T + 1, records);
    answer(new Map());
    await slowRead;
    expect(warn).not.toHaveBeenCalled();
  });

  it('is not reported if its log has only entries that this release cannot read', async () => {
    const records = newInstance();
    await write(records);
    await replaceRecord(['["of a later release"]']);
    await readAt(T + MINUTE, records);
    expect(warn).not.toHaveBeenCalled();
  });

  it('is not reported by a process that does not have its job', async () => {
    const records = newInstance({ hasJob: false });
    await write(records);
    await replaceRecord([]);
    await readAt(T + MINUTE, records);
    expect(warn).not.toHaveBeenCalled();
  });
});
