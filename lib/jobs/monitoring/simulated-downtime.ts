import { toVariant } from '../job-identity.js';
import type { MonitorContext } from './job-monitor.js';
import { findByName } from './job-overview.js';
import type { OwnJob } from '../own-jobs.js';
import { planJob } from '../planning/job-planner.js';
import { isSameSchedule, recordIdOf, type JobRecord } from '../record/job-record.js';
import { merge } from '../record/record-merge.js';
import type { Loops } from '../running/loops.js';
import { latestTime } from '../schedule/scheduled-times.js';

type JobParts = MonitorContext & { readonly loops: Loops };

/**
 * Records that the job has not run for `downtimeMs`, and makes all attempts that follow from that, without pauses. The
 * downtime ends just after the latest scheduled time, so that the result doesn't depend on the time of day. Tests of
 * applications use this. Returns false if the scheduler does not run the job.
 * @param caller the cron job that calls the method, if the job is a loop
 */
export async function simulateDowntime(
  jobs: JobParts,
  name: string,
  caller: string | undefined,
  downtimeMs: number,
): Promise<boolean> {
  const { history, records, ownJobs } = jobs;
  const own = await findOwnJob(jobs, name, caller);
  if (!own?.switch?.isOn) return false;
  const endedAt = latestTime(own.schedule.timeAfter!, history.now);
  await ownJobs.withLongerWindow(own.job, history.now - endedAt, async () => {
    // The record must have the longer window before it gets the missed times.
    await jobs.inspector.inspect([records.of(own.job)]);
    records.change(own.job, (record, now) => withDowntime(record, own, endedAt - downtimeMs, now));
    await makeAttempts(jobs, own);
  });
  return true;
}

async function makeAttempts(jobs: JobParts, own: OwnJob): Promise<void> {
  const { records, inspector } = jobs;
  for (let previous: string | undefined; ;) {
    const job = records.find(recordIdOf(own.job))!;
    await inspector.inspect([job]);
    const record = records.change(own.job, (current) => withoutPauses(current, job.readAt));
    const { start } = planJob(record, { ...own, doneBefore: 0 }, job.readAt);
    const attempt = start && `${start.time} ${JSON.stringify(start.repeat)}`;
    // The same attempt again means that it can't start, for example because the test holds the key.
    if (!start || attempt === previous) return;
    previous = attempt;
    await jobs.fire(own, start);
    await jobs.loops.settled();
  }
}

/** @param name as `jobs()` shows it, or as it will after the first run of a loop */
async function findOwnJob(jobs: JobParts, name: string, caller: string | undefined): Promise<OwnJob | undefined> {
  const { records, overview, ownJobs } = jobs;
  const listed = findByName(await overview.readAll(), name);
  if (listed && caller === undefined) return ownJobs.find(listed.id);
  const variant = caller === undefined ? undefined : toVariant(caller);
  const loop = ownJobs.findLoop(name, variant);
  if (!loop)
    return ownJobs.all.find(({ job }) => job.name === name && (variant === undefined || job.variant === variant));
  // Otherwise only its first call would reveal which job calls the method.
  const { id } = records.of(loop);
  await overview.readAll();
  return ownJobs.find(id);
}

function withDowntime(record: JobRecord, { schedule }: OwnJob, since: number, now: number): JobRecord {
  const stored = record.schedules.find((each) => isSameSchedule(each, schedule));
  if (!stored) return record;
  const rewound = { ...stored, nextAt: schedule.timeAfter!(since), seenAt: stored.seenAt + 1 };
  return merge(record, [{ schedules: [rewound] }], now);
}

function withoutPauses(record: JobRecord, now: number): JobRecord {
  const pausing = record.times.filter((entry) => entry.type !== 'unstarted').filter(({ retryAt = 0 }) => retryAt > now);
  return merge(record, [{ times: pausing.map((entry) => ({ ...entry, retryAt: now, at: entry.at + 1 })) }], now);
}
