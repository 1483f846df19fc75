import { toPrintable } from '../common/printable.js';
import type { WatchedJob } from '../jobs/reporting/job-attention.js';
import type { NotDoneRange } from '../jobs/reporting/not-done.js';
import { adviseOnList } from '../jobs/reporting/range-messages.js';
import { alignColumns } from './lock-commands.js';

/** Returns the scheduled times of a job that are not done, and what to do about them. */
export function formatNotDone(job: WatchedJob, now: number, flags: string): string {
  const head = ['NOT DONE FROM', 'TO', 'NUMBER', 'RESULT'];
  const table = alignColumns([head, ...job.notDone!.map(formatRow)]);
  return `${table}${toPrintable(adviseOnList(job, now, flags))}\n`;
}

function formatRow({ first, last, count, hasMore, result }: NotDoneRange): string[] {
  const runs = count === 1 ? '1 run' : `${hasMore ? 'more than ' : ''}${count} runs`;
  return [first.toISOString(), last.toISOString(), count === undefined ? 'not counted yet' : runs, result];
}
