import { keyOf, type JobEvents, type JobNote, type StoredEvent } from './job-events.js';

/** A caller that was slow once must not delay the next report for long. */
const LONGEST_CALL_DELAY_MS = 900_000;
/** How often a job that calls the method records that it still runs. It holds no lock that would show its crash. */
export const HEARTBEAT_MS = 10_000;

/** Returns when the calling job counts as crashed, unless it sends another heartbeat. Infinity if it has finished. */
export function findCallerDeadline(events: JobEvents, time: number): number {
  const last = (kind: JobNote['kind']): StoredEvent | undefined =>
    events.findLast(({ note }) => note?.kind === kind && note.scheduledAt === time);
  return last('finished') ? Infinity : (last('heartbeat')?.at ?? Infinity) + 3 * HEARTBEAT_MS;
}

/**
 * Returns the notes that say that calls of a method with `oncePerTick` are missing for this time. Its runs can't show
 * that, because only the calling job knows all keys.
 */
export function findGaps(events: JobEvents, time: number): StoredEvent[] {
  const ofTime = events.filter(({ run, note }) => (run ?? note)?.scheduledAt === time);
  const closes = (gap: StoredEvent, event: StoredEvent): boolean =>
    gap.note?.kind === 'interrupted'
      ? event.note?.kind === 'finished'
      : event.note?.kind === 'marked' && event.note.mark === gap.note?.mark && keyOf(event) === keyOf(gap);
  return ofTime.filter((gap) => gap.type === 'gap' && !ofTime.some((event) => closes(gap, event)));
}

/** Returns how long a job may prepare its first call of the method: twice as long as the last time. */
export function allowedCallDelayMs(events: JobEvents): number {
  const delayMs = Number(events.findLast(({ note }) => note?.kind === 'finished')?.note?.delayMs) || 0;
  return Math.min(2 * Math.max(0, delayMs), LONGEST_CALL_DELAY_MS);
}
