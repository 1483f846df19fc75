import { LockOptionsError } from '../../common/errors.js';
import { JOB_KINDS } from '../job-kind.js';
import type { JobSchedule, JobTrigger } from '../job.js';
import type { JobRecord, RecordedSchedule } from '../record/job-record.js';
import { findSchedule, withStoredSpelling } from '../record/schedule-states.js';
import { describeRefusedZone } from '../reporting/texts/schedule-conflicts.js';
import type { KnownJob } from '../storage/job-records.js';
import type { MonitorContext } from './job-monitor.js';

/**
 * A job without `timeZone` would run once in each zone of its instances. If the store does not answer, nothing is refused.
 * @throws LockOptionsError
 */
export async function refuseOtherZones({ context, history, records, ownJobs }: MonitorContext): Promise<void> {
  const host = ownJobs.host!;
  const methods = host.jobs
    .filter(({ hasOwnZone, trigger }) => !hasOwnZone && zonedScheduleOf(trigger))
    .map((each) => ({ job: records.of(ownJobs.place(each.describe())), trigger: each.trigger }));
  // Only the store knows which cron jobs call a method with `oncePerTick`.
  const mayHaveLoops = ownJobs.calledMethods.size > 0;
  if (methods.length === 0 && !mayHaveLoops) return;
  const read = (): Promise<unknown> =>
    mayHaveLoops ? records.load(undefined, { skipsArchive: true }) : records.read(methods.map(({ job }) => job));
  // The start of the application waits for this read, and must not wait for the end of an outage.
  if (!(await history.awaitRead(read, { repeats: false }))) return;

  const toLoop = (job: KnownJob): { job: KnownJob; trigger: JobTrigger }[] => {
    const { id, kind, variant = '' } = job.record.label;
    const trigger = JOB_KINDS[kind].isLoop && ownJobs.calledMethods.has(id) ? host.findCaller(variant) : undefined;
    return trigger && !trigger.hasOwnZone ? [{ job, trigger }] : [];
  };
  for (const { job, trigger } of [...methods, ...records.all.flatMap(toLoop)]) {
    const own = zonedScheduleOf(trigger);
    const other = own && findOtherZone(job.record, own);
    if (!other) continue;
    const { name } = job.record.label;
    const remedy = describeRefusedZone(name, own.text, own.zone!, other.zone!, context.warnings.commandFlags);
    throw new LockOptionsError('time zone of', name, remedy);
  }
}

/** Returns undefined if this instance does not run the job, or if its times don't depend on a zone. */
function zonedScheduleOf(trigger: JobTrigger): JobSchedule | undefined {
  const schedule = trigger.schedule();
  return schedule?.zone !== undefined && trigger.switch()?.isOn !== false ? schedule : undefined;
}

/**
 * The zone that came first keeps the job, so that an instance that has started in an outage can't lock the others out.
 * A zone doesn't count if it has been replaced: it has missed a time, and the job has run in this zone since.
 */
function findOtherZone(record: JobRecord, own: JobSchedule): RecordedSchedule | undefined {
  const stored = findSchedule(record, withStoredSpelling(record, own));
  const { since = Infinity, lastRun = 0 } = stored?.isOff ? {} : (stored ?? {});
  return record.schedules.find(
    (each) =>
      each.text === own.text &&
      each.zone !== undefined &&
      each.since < since &&
      (each.nextAt ?? 0) > lastRun &&
      own.read?.(each.text, each.zone)?.hasSameTimes === false,
  );
}
