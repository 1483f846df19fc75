import { describe, expect, it } from '@jest/globals';
import { LockUnavailableError } from '../../../../lib/common/errors.js';
import type { JobEvent, RecordedRun } from '../../../../lib/jobs/storage/job-events.js';
import type { JobHistory } from '../../../../lib/jobs/storage/job-history.js';
import { podName } from '../../../../lib/stores/support/owner.js';
import { manualLocks, watch, withMethods } from '../../../support/locks/manual-locks.js';
import { historyOf } from '../../../support/locks/job-history.js';
import { JOB } from '../record-fixtures.js';

const HOUR_MS = 3_600_000;
const DAY_MS = 24 * HOUR_MS;

function setUp(...args: Parameters<typeof manualLocks>) {
  const setup = manualLocks(...args);
  const { runtime, locks } = setup;
  /** An event of an hourly job. */
  const event = (run?: Partial<RecordedRun>, changes: Partial<JobEvent> = {}): JobEvent => {
    const at = runtime.clock.wall();
    const times = { at, nextAt: at + HOUR_MS, overdueAt: at + 2 * HOUR_MS };
    const started = { token: 1, key: 'key', pod: 'pod', pid: 7, startedAt: at };
    return { ...times, schedule: '0 * * * *', ...(run ? { run: { ...started, ...run } } : {}), ...changes };
  };
  const history = historyOf(locks);
  const record = async (...args: Parameters<JobHistory['record']>): Promise<void> => {
    void history.record(...args);
    await runtime.advance(0);
  };
  return { ...setup, event, record };
}

describe('LockManager.jobs', () => {
  it('returns each job with its schedule and its runs, latest first', async () => {
    const { runtime, locks, event, record } = setUp();
    const startedAt = runtime.clock.wall();
    await record('Jobs.b', 'scheduled', event());
    await record('Jobs.a', 'running', event({ token: 1, startedAt }));
    await record('Jobs.a', 'done', event({ token: 1, startedAt, durationMs: 5 }));
    await runtime.advance(HOUR_MS);
    await record('Jobs.a', 'running', event({ token: 2, scheduledAt: startedAt }));
    await record('Jobs.a', 'failed', event({ token: 2, scheduledAt: startedAt, durationMs: 6, error: 'RangeError' }));
    const [first, second] = [new Date(startedAt), new Date(startedAt + HOUR_MS)];
    const by = { pod: 'pod', pid: 7 };
    const schedule = { schedule: '0 * * * *', overdue: false };
    expect(await locks.jobs()).toEqual([
      {
        name: 'Jobs.a',
        ...schedule,
        nextAt: new Date(startedAt + 2 * HOUR_MS),
        lastSuccess: first,
        runs: [
          { result: 'failed', scheduledAt: first, startedAt: second, ...by, durationMs: 6, error: 'RangeError' },
          { result: 'done', startedAt: first, ...by, durationMs: 5 },
        ],
        missed: [],
      },
      { name: 'Jobs.b', ...schedule, nextAt: second, runs: [], missed: [] },
    ]);
  });

  it('reports a run as lost if its lock has ended, or if a later run has started', async () => {
    const { runtime, locks, event, record } = setUp();
    const results = async (): Promise<string[]> => (await locks.jobs())[0]!.runs.map(({ result }) => result);
    const lock = await locks.acquire('key', { ttl: '30s', autoRenew: false });
    await record('job', 'running', event({ token: lock.fencingToken }));
    expect(await results()).toEqual(['running']);
    await runtime.advance(30_000);
    expect(await results()).toEqual(['lost']);
    const next = await locks.acquire('key');
    expect(await results()).toEqual(['lost']);
    await record('job', 'running', event({ token: next.fencingToken }));
    expect(await results()).toEqual(['running', 'lost']);
  });

  describe('with scheduled times without a run', () => {
    const setUpRuns = () => {
      const { runtime, locks, event, record } = setUp();
      const midnight = Math.ceil(runtime.clock.wall() / DAY_MS) * DAY_MS;
      const eventAt = (run: Partial<RecordedRun>, schedule: string): JobEvent => {
        const at = runtime.clock.wall();
        return event(run, { at, nextAt: (Math.floor(at / HOUR_MS) + 1) * HOUR_MS, schedule });
      };
      const goTo = (hour: number): Promise<void> => runtime.advance(midnight + hour * HOUR_MS - runtime.clock.wall());
      /** Records the run of an hourly job. It starts at its scheduled time, and takes `hours`. */
      const run = async (
        hour: number,
        { hours = 0.1, result = 'done' as 'done' | 'failed', schedule = '0 * * * *' } = {},
      ): Promise<void> => {
        await goTo(hour);
        const scheduledAt = runtime.clock.wall();
        const started = { token: scheduledAt, startedAt: scheduledAt, scheduledAt };
        await record('job', 'running', eventAt(started, schedule));
        await goTo(hour + hours);
        await record('job', result, eventAt({ ...started, durationMs: 1 }, schedule));
      };
      /** Returns the results with the hours from which and until which there was no run. */
      const missed = async (): Promise<unknown[]> => {
        const hourOf = (time: Date | undefined): number | undefined => time && (time.getTime() - midnight) / HOUR_MS;
        return (await locks.jobs())[0]!.missed.map((each) => [
          each.result,
          hourOf(each.scheduledAt),
          hourOf(each.until),
        ]);
      };
      return { goTo, run, missed };
    };

    it('reports those during the previous run as skipped, and others as missed', async () => {
      const { run, missed } = setUpRuns();
      await run(0);
      await run(1, { hours: 2.5 });
      await run(4);
      expect(await missed()).toEqual([['skipped', 2, 4]]);
      await run(7);
      await run(8, { hours: 1.5 });
      await run(12);
      expect(await missed()).toEqual([
        ['missed', 10, 12],
        ['skipped', 9, 10],
        ['missed', 5, 7],
        ['skipped', 2, 4],
      ]);
    });

    it('reports the last one as missed after a few seconds', async () => {
      const { goTo, run, missed } = setUpRuns();
      await run(0);
      await goTo(1 + 2 / 3600);
      expect(await missed()).toEqual([]);
      await goTo(1 + 4 / 3600);
      expect(await missed()).toEqual([['missed', 1, undefined]]);
    });

    it('does not compare runs with different schedules', async () => {
      const { run, missed } = setUpRuns();
      await run(0);
      await run(5, { schedule: '0 5 * * *' });
      expect(await missed()).toEqual([]);
    });

    it('does not report runs that are no longer in the history', async () => {
      const { run, missed } = setUpRuns();
      await run(0);
      for (let hour = 1; hour < 22; hour++) await run(hour, { result: 'failed' });
      expect(await missed()).toEqual([]);
    });
  });

  it('does not take the mark of a later attempt for that of a lost one', async () => {
    const { runtime, locks, event, record } = setUp();
    const scheduledAt = runtime.clock.wall();
    await record('job', 'lost', event({ token: 1, scheduledAt }));
    await record('job', 'note', event(undefined, { note: { kind: 'marked', scheduledAt, afterToken: 1 } }));
    await record('job', 'failed', event({ token: 2, scheduledAt }));
    expect(await locks.jobs()).toMatchObject([
      { incomplete: { result: 'failed' }, runs: [{ result: 'failed' }, { result: 'lost' }] },
    ]);
  });

  it('reports a run as running although a failed attempt has left a higher token', async () => {
    const { locks, event, record } = setUp((memory) =>
      withMethods(memory, {
        inspect: async (key) => ({ ...(await memory.inspect(key)), fencingToken: Number.MAX_SAFE_INTEGER }),
      }),
    );
    const { fencingToken: token } = await locks.acquire('key');
    await record('job', 'running', event({ token, pod: podName(), pid: process.pid }));
    expect(await locks.jobs()).toMatchObject([{ runs: [{ result: 'running' }] }]);
    await record('job', 'running', event({ token: token + 1, pod: 'another' }));
    expect(await locks.jobs()).toMatchObject([{ runs: [{ result: 'lost' }, { result: 'lost' }] }]);
  });

  it('reports a run as lost if its process has taken the key again since', async () => {
    const { runtime, locks, event, record } = setUp();
    const { fencingToken: token } = await locks.acquire('key', { ttl: '30s', autoRenew: false });
    await record('job', 'running', event({ token, pod: podName(), pid: process.pid }));
    await runtime.advance(30_000);
    await locks.acquire('key');
    expect(await locks.jobs()).toMatchObject([{ runs: [{ result: 'lost' }] }]);
  });

  it('looks at the key of each run, although a later run has another one', async () => {
    const { runtime, locks, event, record } = setUp();
    const { fencingToken: token } = await locks.acquire('key');
    await record('job', 'running', event({ token }));
    await runtime.advance(1000);
    await record('job', 'done', event({ token: token + 1, key: 'later key' }));
    expect(await locks.jobs()).toMatchObject([{ runs: [{ result: 'done' }, { result: 'running' }] }]);
  });

  it('takes no run for lost if the store is unable to inspect its key', async () => {
    const { locks, event, record } = setUp((memory) => withMethods(memory, { inspect: undefined }));
    await record('job', 'running', event({ token: 1 }));
    expect(await locks.jobs()).toMatchObject([{ runs: [{ result: 'running' }] }]);
  });

  it('does not report a job as overdue because the clock of this instance is ahead', async () => {
    const { runtime, locks, event, record } = setUp((memory) =>
      withMethods(memory, { clockCorrection: () => -3 * HOUR_MS }),
    );
    await record('job', 'done', event({ token: 1 }));
    await runtime.advance(5 * HOUR_MS);
    expect(await locks.jobs()).toMatchObject([{ overdue: false }]);
    await runtime.advance(1);
    expect(await locks.jobs()).toMatchObject([{ overdue: true }]);
  });

  it('reports a job as overdue until a run succeeds, however often it fails', async () => {
    const { runtime, locks, event, record } = setUp();
    const isOverdue = async (): Promise<boolean> => (await locks.jobs())[0]!.overdue;
    await record('job', 'done', event({ token: 1 }));
    const lastSuccess = new Date(runtime.clock.wall());
    for (let token = 2; token < 50; token++) await record('job', 'failed', event({ token }));
    await runtime.advance(2 * HOUR_MS);
    expect(await isOverdue()).toBe(false);
    await runtime.advance(1);
    expect(await isOverdue()).toBe(true);
    expect(await locks.jobs()).toMatchObject([{ lastSuccess }]);
    await record('job', 'done', event({ token: 50 }));
    expect(await isOverdue()).toBe(false);
  });

  it('applies a new schedule, also if an instance with the previous one runs the job once more', async () => {
    const { runtime, locks, event, record } = setUp();
    await record('job', 'done', event({ token: 1 }));
    await runtime.advance(1);
    await record('job', 'scheduled', event(undefined, { overdueAt: runtime.clock.wall() + 9 * HOUR_MS }));
    await runtime.advance(3 * HOUR_MS);
    expect(await locks.jobs()).toMatchObject([{ overdue: false }]);
    await record('job', 'done', event({ token: 2 }));
    await runtime.advance(3 * HOUR_MS);
    expect(await locks.jobs()).toMatchObject([{ overdue: false }]);
    await runtime.advance(4 * HOUR_MS);
    expect(await locks.jobs()).toMatchObject([{ overdue: true }]);
  });

  it('reports an overdue job for 30 days', async () => {
    const { runtime, locks, event, record } = setUp();
    await record('job', 'scheduled', event());
    await runtime.advance(30 * DAY_MS);
    expect(await locks.jobs()).toMatchObject([{ overdue: true }]);
    await runtime.advance(2 * HOUR_MS);
    expect(await locks.jobs()).toEqual([]);
  });

  it('does not return a job that was forgotten until it runs again', async () => {
    const { runtime, locks, event, record } = setUp();
    await record('job', 'done', event({ token: 1 }));
    expect(await locks.forgetJob('jo')).toBe(false);
    expect(await locks.forgetJob('job')).toBe(true);
    expect(await locks.jobs()).toEqual([]);
    expect(await locks.forgetJob('job')).toBe(false);
    await runtime.advance(1);
    await record('job', 'done', event({ token: 2 }));
    expect(await locks.jobs()).toMatchObject([{ name: 'job', runs: [{ result: 'done' }] }]);
  });

  it('leaves out the key of a long entry', async () => {
    const { memory, event, record } = setUp();
    await record('job', 'running', event({ key: 'x'.repeat(512) }));
    const [entries] = (await memory.readLogs()).values();
    expect(entries![0]!.length).toBeLessThan(300);
  });

  it('rejects with the reason if the store does not answer, or has no logs', async () => {
    const { locks, store } = manualLocks();
    store.fail('readLogs', 'reject');
    const unavailable = 'The history of scheduled jobs is unavailable: store: injected fault';
    await expect(locks.jobs()).rejects.toThrow(unavailable);
    await expect(locks.forgetJob('job')).rejects.toBeInstanceOf(LockUnavailableError);
    const { locks: others } = manualLocks((memory) => withMethods(memory, { readLogs: undefined }));
    await expect(others.jobs()).rejects.toThrow('it has no `readLogs`');
  });
});

describe('The history of scheduled jobs', () => {
  it('is written before a shutdown closes the store, but delays it no longer than its timeout', async () => {
    for (const fault of ['late', undefined] as const) {
      const { runtime, locks, store, event } = setUp();
      if (fault) store.fail('appendToLog', fault);
      const history = historyOf(locks);
      void history.record('job', 'done', event({}));
      const shutdown = watch(locks.shutdown(5000));
      await runtime.advance(1000);
      expect([store.calls.appendToLog, shutdown.outcome]).toEqual([1, fault ? 'pending' : { value: undefined }]);
      await runtime.advance(4000);
      expect(shutdown.outcome).toEqual({ value: undefined });
    }
  });

  it('pauses for a minute after an error that somebody has to fix, and says so once', async () => {
    const causes = [{ node: 'postgres', reason: 'no table', permanent: true as const }];
    const appendToLog = () => Promise.reject(new LockUnavailableError('', causes));
    const { runtime, locks, store, warnings } = setUp((memory) => withMethods(memory, { appendToLog }));
    const tick = { time: undefined, nextTime: Infinity, schedule: { text: 'test' } };
    const job = { ...JOB, kind: 'interval', catchUpMs: undefined } as const;
    const run = () =>
      Promise.all([
        locks.scheduledJobs.run(job, tick, ['key'], locks.context.defaults, async () => {}),
        runtime.advance(14_000),
      ]);
    await run();
    const { appendToLog: writes, readLogs: reads } = store.calls;
    for (let count = 0; count < 3; count++) await run();
    await locks.health();
    expect([store.calls.appendToLog, store.calls.readLogs]).toEqual([writes, reads]);
    await runtime.advance(4000);
    await run();
    expect(store.calls.appendToLog).toBeGreaterThan(writes);
    expect(warnings).toEqual([
      expect.stringContaining('are not recorded. The history of scheduled jobs is unavailable: postgres: no table.'),
    ]);
  });

  it('is read once a minute for health checks and metrics, which keep the last state during an outage', async () => {
    const { runtime, locks, store, event, record } = setUp();
    await record('job', 'scheduled', event());
    await runtime.advance(3 * HOUR_MS);
    for (let check = 0; check < 5; check++) {
      expect(await locks.health()).toMatchObject({ status: 'degraded', overdueJobs: ['job'] });
    }
    expect(store.calls.readLogs).toBe(1);
    store.fail('readLogs', 'reject');
    await runtime.advance(60_000);
    expect(await locks.health()).toMatchObject({ overdueJobs: ['job'] });
    store.heal();
    await record('job', 'done', event({}));
    await runtime.advance(60_000);
    expect(await locks.health()).toMatchObject({ status: 'up', overdueJobs: [] });
  });
});

describe.each(['read', 'write'])('The wait of a run for a %s', (kind) => {
  function startWait(history: JobHistory) {
    const wait = { hasEnded: false, answer: (): void => undefined };
    const answered = new Promise<void>((resolve) => (wait.answer = resolve));
    const ended = kind === 'read' ? history.awaitRead(() => answered) : history.awaitWrite(answered);
    void ended.then(() => (wait.hasEnded = true));
    return wait;
  }

  it.each([[[10_000]], [[60_000]], [[11_000, 11_000, 11_000]]])(
    'outlasts blocks of the event loop of %j ms',
    async (blocks) => {
      const { runtime, locks } = manualLocks();
      const wait = startWait(historyOf(locks));
      for (const blockMs of blocks) {
        runtime.pause(blockMs);
        await runtime.advance(1);
      }
      expect(wait.hasEnded).toBe(false);
      wait.answer();
      await runtime.advance(0);
      expect(wait.hasEnded).toBe(true);
    },
  );

  it('ends after 10 s without an answer, and the next one after 500 ms', async () => {
    const { runtime, locks } = manualLocks();
    const history = historyOf(locks);
    for (const limitMs of [10_000, 500]) {
      const wait = startWait(history);
      await runtime.advance(limitMs - 1);
      expect(wait.hasEnded).toBe(false);
      await runtime.advance(1);
      expect(wait.hasEnded).toBe(true);
    }
  });
});
