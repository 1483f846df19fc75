import type { LockManager } from 'nestjs-fenced-lock';
import { measured } from '../../../lib/jobs/record/run-durations.js';
import type { JobEventType } from '../../../lib/jobs/storage/job-events.js';
import { JobRecords } from '../../../lib/jobs/storage/job-records.js';
import { historyOf } from '../../support/locks/job-history.js';

const MINUTE_MS = 60_000;
const PODS = ['billing-7c9f8d5b6-x2x9k', 'billing-7c9f8d5b6-qq7wn', 'billing-7c9f8d5b6-m4t2p'];

interface RecordedJob {
  readonly name: string;
  readonly schedule: string;
  readonly zone?: string;
  readonly periodMinutes: number;
  /** The number of periods since the last run. */
  readonly lastRun?: number;
  /** What happened instead of a successful run, by the number of periods before the last run. */
  readonly results?: Readonly<Record<number, 'running' | 'failed' | 'lost' | 'missed'>>;
}

/** The first one does not run any more, and the last one hangs. */
const JOBS: readonly RecordedJob[] = [
  { name: 'InvoicesService.send', schedule: '0 * * * *', periodMinutes: 60, lastRun: 5 },
  {
    name: 'RatesService.update',
    schedule: '*/5 * * * *',
    periodMinutes: 5,
    results: { 4: 'failed', 9: 'missed', 10: 'missed', 11: 'lost' },
  },
  { name: 'ReportsService.create', schedule: '0 3 * * *', periodMinutes: 1440, results: { 0: 'running' } },
  {
    name: 'BackupService.run',
    schedule: '0 1 * * *',
    zone: 'Europe/Berlin',
    periodMinutes: 1440,
    lastRun: 0.25,
    results: { 0: 'running' },
  },
];
const PERIODS = 16;

/** Fills the history of scheduled jobs, as if they had run for days. */
export async function recordJobs(locks: LockManager): Promise<void> {
  const history = historyOf(locks);
  const now = Date.now();
  const writes: Promise<void>[] = [];
  for (const { name, schedule, zone = 'UTC', periodMinutes, lastRun = 0, results = {} } of JOBS) {
    const periodMs = periodMinutes * MINUTE_MS;
    const record = (type: JobEventType, scheduledAt: number, period: number, durationMs?: number): void => {
      const at = scheduledAt + (durationMs ?? 0);
      const run = {
        token: PERIODS - period,
        key: '',
        pod: PODS[period % PODS.length]!,
        pid: 1,
        scheduledAt,
        startedAt: scheduledAt,
        ...(durationMs === undefined ? {} : { durationMs }),
        ...(type === 'failed' ? { error: 'TimeoutError' } : {}),
      };
      const nextAt = scheduledAt + periodMs;
      writes.push(
        history.record(name, type, { at, schedule, zone, nextAt, overdueAt: nextAt + periodMs + MINUTE_MS, run }),
      );
    };
    for (let period = PERIODS - 1; period >= 0; period--) {
      const result = results[period] ?? 'done';
      const scheduledAt = now - 3 * MINUTE_MS - (lastRun + period) * periodMs;
      if (result === 'missed') continue;
      record('running', scheduledAt, period);
      if (result !== 'running') record(result, scheduledAt, period, 2000 + ((period * 7919) % 900));
    }
  }
  await Promise.all(writes);
  // Only the record of a job says how long its runs usually take.
  const records = new JobRecords(history, () => []);
  for (const { record } of await records.load()) {
    records.change(record.label, (current, at) => measured(current, 2900, at));
    await records.save(record.label);
  }
}
