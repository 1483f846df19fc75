import type { JobRow } from '../protocol.js';

/** Returns the problem of a job in one word, such as `overdue` or `failed`. Undefined if it has none. */
export function problemOf({ hanging, paused, overdue, incomplete }: JobRow): string | undefined {
  // A pause does not end a run. A hanging run is also the cause of the other problems.
  if (hanging !== undefined) return 'hanging';
  if (paused && !incomplete?.hasGivenUp) return undefined;
  if (overdue !== undefined) return 'overdue';
  return incomplete?.harmless ? undefined : incomplete?.result;
}

export function hasProblem(job: JobRow): boolean {
  return problemOf(job) !== undefined;
}
