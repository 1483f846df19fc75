import { beforeEach, describe, expect, it, jest } from '@jest/globals';
import { Cron } from '@nestjs/schedule';
import { LockManager, MemoryStore, ScheduledTime, WithLock, type WithLockDecoratorOptions } from 'nestjs-fenced-lock';
import { formatOpenError } from '../../../../lib/cli/job-commands.js';
import { toJobRow } from '../../../../lib/dashboard/job-row.js';
import { LONGEST_ENTRY } from '../../../../lib/jobs/storage/job-events.js';
import { MAX_LOG_ENTRIES } from '../../../../lib/stores/support/shared-logs.js';
import { ArchivingStore } from '../../../support/locks/archiving-store.js';
import { DUE, jobClass, pass, passUntil, setUpApplications, UTC } from '../../../support/locks/job-application.js';

const world = setUpApplications();
const NAME = 'Billing.bill';
const PERIOD_MS = 10_000;
const DAY_MS = 86_400_000;
const ALL: WithLockDecoratorOptions = { catchUp: { within: '1h', times: 'all' } };

const timeOf = (run: number): Date => new Date(Number(DUE) + run * PERIOD_MS);
const passRun = (run: number) => passUntil(timeOf(run), PERIOD_MS / 2);

describe.each([
  ['without an archive', MemoryStore],
  ['with an archive', ArchivingStore],
])('On a store %s, the row of a job', (_, Store) => {
  let store: MemoryStore;

  beforeEach(() => void (store = new Store()));

  /** @param errorOf returns what the run with this number throws */
  function start(
    options: WithLockDecoratorOptions,
    errorOf: (run: number) => Error | false,
    schedule = '*/10 * * * * *',
  ) {
    const bill = (time: Date): void => {
      const error = errorOf((Number(time) - Number(DUE)) / PERIOD_MS);
      if (error) throw error;
    };
    const decorators = [Cron(schedule, UTC), WithLock('billing', options)];
    return world.start(jobClass(NAME, decorators, bill, [ScheduledTime()]), { store });
  }

  /** Each reader is a new process, so that only the store can have the message. */
  async function readMessage(): Promise<string | undefined> {
    const [job] = await new LockManager(store).scheduledJobs.read();
    return toJobRow({ ...job!.status, ...job!.attention }, '').errorMessage;
  }

  const resolve = (run: number) => new LockManager(store).resolveJob(NAME, timeOf(run));
  const readErrorLog = async () => [...(await store.readLogs())].find(([log]) => log.endsWith(' errors'))?.[1] ?? [];

  it('has the error of each open run in turn, after a restart and many failures', async () => {
    const errorOf = (run: number) => run % 2 === 0 && run < 96 && new Error(`Card ${run}`);
    const { stop } = await start(ALL, errorOf);
    await passRun(5);
    await stop();
    await start(ALL, errorOf);
    await passRun(96);
    for (let run = 0; run < 96; run += 2) {
      expect(await readMessage()).toBe(`Card ${run}`);
      expect(await resolve(run)).toBe(true);
      await pass(500);
    }
    expect(await readMessage()).toBeUndefined();
  });

  it('has the same error as the command line, which names it only if its table lacks it', async () => {
    const readLine = async (): Promise<string> => {
      const [job] = await new LockManager(store).scheduledJobs.read();
      return formatOpenError({ ...job!.status, ...job!.attention });
    };
    await start(ALL, (run) => run < 25 && new Error(run === 0 ? 'No template' : 'Later'));
    await passRun(2);
    expect(await readLine()).toBe('');
    await passRun(25);
    expect([await readMessage(), await readLine()]).toEqual(['No template', expect.stringMatching(/: No template\n$/)]);
  });

  it('has an error of a range, whichever part of it is left, in a log of limited size', async () => {
    await start(ALL, (run) => run < 100 && new Error(`Card ${run} ${'"long" '.repeat(30)}`));
    await passRun(100);
    const resolveUntil = (run: number) =>
      new LockManager(store).scheduledJobs.commands.resolve(NAME, { first: Number(DUE), last: Number(timeOf(run)) });
    const entries = await readErrorLog();
    expect(entries).toHaveLength(MAX_LOG_ENTRIES);
    expect(entries.filter(({ length }) => length > LONGEST_ENTRY)).toEqual([]);
    expect(await readMessage()).toMatch(/^Card 0 ("long" ){10}.*…$/);
    await resolveUntil(40);
    expect(await readMessage()).toMatch(/^Card 41 /);
    await resolveUntil(70);
    expect(await readMessage()).toMatch(/^Card 80 /);
  });

  it.each([{}, ALL])('has the error of a failed retry, and not its hidden cause: %j', async (options) => {
    let error = new Error('First try');
    const errorOf = (run: number) => (run === 0 ? error : run < 30 && new Error('Later'));
    const { app } = await start(options, errorOf);
    await passRun(2);
    error = new Error('Second try', { cause: new RangeError('Secret') });
    await app.get(LockManager).retryJob(NAME, { at: DUE });
    await passRun(30);
    expect(await readMessage()).toBe('Second try (cause: RangeError)');
    expect((await readErrorLog()).join()).not.toContain('Secret');
  });

  it('has the error of a call of a loop', async () => {
    let ticks = 0;
    class Billing {
      @Cron('*/10 * * * * *', UTC)
      async tick(): Promise<void> {
        const run = ticks++;
        for (let tenant = 0; tenant < 8; tenant++) await this.bill(tenant, run).catch(() => undefined);
      }

      @WithLock('tenant:{0}', { ...ALL, oncePerTick: true })
      async bill(tenant: number, run: number): Promise<void> {
        if (run === 0 ? tenant === 3 : run < 5) throw new Error(`Card ${tenant} in run ${run}`);
      }
    }
    await world.start(Billing, { store });
    await passRun(6);
    expect(await readMessage()).toBe('Card 3 in run 0');
  });

  it('has the error for longer than the history lasts, and the store drops it once the run is closed', async () => {
    // The instance runs only once a week, which saves the checks of all other days.
    const passDays = async (days: number): Promise<void> => {
      for (let week = 0; week < days / 7; week++) {
        await stop();
        await pass(7 * DAY_MS);
        ({ stop } = await startWeekly());
        await pass(70_000);
      }
    };
    const startWeekly = () =>
      start({ catchUp: { within: '1d', times: 'all' } }, (run) => run === 0 && new Error('Card 0'), '0 3 * * 2');
    let { stop } = await startWeekly();
    await passRun(0);
    await passDays(56);
    expect(await readMessage()).toBe('Card 0');
    await resolve(0);
    await passDays(35);
    expect(await readErrorLog()).toEqual([]);
  });

  it('costs later successes no write of the errors, and a job without open runs none at all', async () => {
    const { app } = await start({}, () => new Error('Card'));
    await passRun(3);
    expect(await readErrorLog()).toEqual([]);
    await app.close();
    await start(ALL, (run) => run < 6 && new Error('Card'));
    await passRun(7);
    const writes = [jest.spyOn(store, 'appendToLog')];
    if (store instanceof ArchivingStore) writes.push(jest.spyOn(store.logArchive, 'replace') as never);
    await passRun(20);
    const logs = writes.flatMap(({ mock }) => mock.calls.map(([log]) => log.split(' ').at(-1)));
    expect(logs).toContain('record');
    expect(logs).not.toContain('errors');
  });
});
