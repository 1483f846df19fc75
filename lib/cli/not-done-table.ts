import { toPrintable } from '../common/printable.js';
import type { WatchedJob } from '../jobs/reporting/job-attention.js';
import type { NotDoneRange } from '../jobs/reporting/not-done.js';
import { alignColumns } from './lock-commands.js';
import { adviseOnList } from './answers/not-done-list.js';

/** Returns the scheduled times of a job that are not done, and what to do about them. */
export function formatNotDone(job: WatchedJob, now: number, flags: string): string {
  const head = ['NOT DONE FROM', 'TO', 'NUMBER', 'RESULT'];
  const table = alignColumns([head, ...job.notDone!.map(formatRow)]);
  const advice = adviseOnList(job, now, flags);
  return advice === '' ? table : `${table}${toPrintable(advice)}\n`;
}

/** The state of a job shows only its latest time. Begins with an empty line, or is empty. */
export function formatJobsWithNotDone(jobs: readonly WatchedJob[]): string {
  const hasEarlierTime = ({ notDone, incomplete }: WatchedJob): boolean =>
    notDone !== undefined && Number(notDone[0]!.first) !== Number(incomplete?.scheduledAt);
  const names = jobs.filter(hasEarlierTime).map(({ name }) => toPrintable(name));
  if (names.length === 0) return '';
  return `\nThese jobs have earlier scheduled times that are not done: ${names.join(', ')}. \`jobs <name>\` lists them.\n`;
}

function formatRow({ first, last, count, hasMore, result }: NotDoneRange): string[] {
  const runs = count === 1 ? '1 run' : `${hasMore ? 'more than ' : ''}${count} runs`;
  return [first.toISOString(), last.toISOString(), count === undefined ? 'not counted yet' : runs, result];
}
