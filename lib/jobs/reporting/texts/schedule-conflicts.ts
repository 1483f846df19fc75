import { formatTime } from '../../../common/errors.js';
import { commandFor } from './advice.js';

/* The warnings about instances that run one job with different schedules or time zones. */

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
