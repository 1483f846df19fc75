import type { JobRow } from '../protocol.js';

/** Returns the problem of a job in one word, such as `overdue` or `failed`. Undefined if it has none. */
export function problemOf({ paused, overdue, incomplete }: JobRow): string | undefined {
  if (paused) return undefined;
  return overdue === undefined ? incomplete?.result : 'overdue';
}

export function hasProblem(job: JobRow): boolean {
  return problemOf(job) !== undefined;
}
