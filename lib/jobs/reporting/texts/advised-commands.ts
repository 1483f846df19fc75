import { toShellWord } from '../../../common/printable.js';
import type { Span } from '../../record/span.js';
import type { WatchedJob } from '../job-attention.js';

/* The commands that reports advise. `flags` are those that let the command line find the store of the application. */

export const CLI = 'npx nestjs-fenced-lock';
export const COMMAND = `${CLI} jobs`;

export function commandFor(job: string, flags: string): string {
  return `${COMMAND} ${toShellWord(job)}${flags}`;
}

/** Returns what to do about a time that only an operator can still start. */
export function adviseOnEarlierTime(name: string, time: number | undefined, canRetry: boolean, flags: string): string {
  // Only the command checks whether the time is completed by then.
  if (!canRetry) return 'call the method yourself with that time';
  return `run \`${commandFor(name, flags)} ${toRetryFlags(time)}\``;
}

/** Like `adviseOnEarlierTime`, for each time of the current schedule in this span. */
export function adviseOnTimes(name: string, span: Span, canRetry: boolean, flags: string): string {
  if (span.first === span.last) return adviseOnEarlierTime(name, span.first, canRetry, flags);
  if (!canRetry) return 'call the method yourself with each of these times';
  return `run \`${commandFor(name, flags)} ${toRangeFlags(span)}\``;
}

export function toRangeFlags({ first, last }: Span): string {
  return `--retry --at ${new Date(first).toISOString()}/${new Date(last).toISOString()} --if-incomplete`;
}

/** With `--if-incomplete`, the command is safe however late somebody runs it. */
export function toRetryFlags(time: number | undefined): string {
  return `--retry --at ${time === undefined ? '<time>' : new Date(time).toISOString()} --if-incomplete`;
}

export function adviseOnRemoval(command: string): string {
  return `If the job was removed on purpose, run \`${command} --forget\`, which also drops the runs that it still owes.`;
}

export function resolveCommand({ name }: WatchedJob, time: number, flags: string): string {
  return `\`${commandFor(name, flags)} --resolve --at ${new Date(time).toISOString()}\``;
}
