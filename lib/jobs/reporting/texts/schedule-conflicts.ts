import { formatTime } from '../../../common/errors.js';
import type { Span } from '../../record/span.js';
import { commandFor, retryCommand } from './advice.js';

/* The warnings about instances that run one job with different schedules or time zones, or of which some disable it. */

export function describeZones(name: string, text: string, zone: string, otherZone: string): string {
  return (
    `This instance schedules ${name} (${text}) in the time zone ${zone}, and another process has done so in ${otherZone}. ` +
    'If that process keeps running, the job runs once for each zone. Add the `timeZone` in which it is meant to run to its @Cron.'
  );
}

export function describeRefusedZone(
  name: string,
  text: string,
  zone: string,
  otherZone: string,
  flags: string,
): string {
  return (
    `this instance would run it (${text}) in ${zone}, and the lock store has it in ${otherZone}, so it would run once in each zone. ` +
    'Add the `timeZone` in which it is meant to run to its @Cron. ' +
    `To move it to ${zone} without that option, stop the other instances, and run \`${commandFor(name, flags)} --forget\`.`
  );
}

/** The last run of a schedule that this instance does not have. */
interface OtherRun {
  readonly time: number;
  readonly schedule: string;
  readonly ownSchedule: string;
}

function describeOtherRun(name: string, { time, schedule, ownSchedule }: OtherRun): string {
  return `${name} has started for ${formatTime(new Date(time))} with another schedule (${schedule}) than this instance has (${ownSchedule})`;
}

export function describeTwoSchedules(name: string, run: OtherRun): string {
  return `${describeOtherRun(name, run)}. Each schedule gets its own runs, so the work of a period can be done twice. Give all instances the same schedule.`;
}

export function describeCloseRuns(name: string, run: OtherRun, ownTime: number, flags: string): string {
  const command = commandFor(name, flags);
  return (
    `${describeOtherRun(name, run)}, and starts here at ${formatTime(new Date(ownTime))}. ` +
    'If both times stand for the same period, its work is done twice. ' +
    `To prevent that, check that \`${command}\` shows the first run as done. Then run \`${command} --pause\` before the second time, and \`--resume\` after it. A later pause would drop other runs.`
  );
}

/** The retry of a range leaves out the times that were not due, so each of them needs its own. */
export function describeLeftOutTimes(name: string, { first, last }: Span, flags: string): string {
  const [from, to] = [formatTime(new Date(first)), formatTime(new Date(last))];
  const command = retryCommand({ name }, last, flags);
  const runs =
    first === last
      ? `its run for ${to} was left out, and \`catchUp\` does not start it. If you need it, run ${command}.`
      : `its runs from ${from} to ${to} were left out, and \`catchUp\` does not start them. If you need the last one, run ${command}, and likewise for the others.`;
  return (
    `${name} was disabled or stopped for a short time, so ${runs} ` +
    '`disabled` switches a job off for all instances. If only some should not run it, give those `cronJobs: false` in ScheduleModule.forRoot() instead.'
  );
}
