import type { SharedLogs } from '../../stores/support/shared-logs.js';
import { LONGEST_DEPLOYMENT_MS } from '../schedule/job-periods.js';
import { isCopy, readEvents, type JobEvents } from './job-events.js';

/*
 * Earlier releases have their events in the shared logs, and an instance that has the job moves them to the archive.
 * While such a release may still run, the last event of each log stays, and new events are copied there.
 */

/** The entries to remove from one of the shared logs. */
export interface Move {
  readonly log: string;
  readonly entries: readonly string[];
  /** The removed events that the archive needs. */
  readonly events: JobEvents;
}

/** @param lastSignAt when an earlier release may last have run any job of this instance */
export function isDeploymentOver(sharedEvents: JobEvents, lastSignAt: number, now: number): boolean {
  return now - Math.max(lastSignAt, sharedEvents.at(-1)?.at ?? 0) > LONGEST_DEPLOYMENT_MS;
}

/** @param events those of one job. The logs can also have events of other jobs with its name. */
export function planMoves(logs: SharedLogs, events: JobEvents, isOver: boolean): Move[] {
  const ofJob = new Set(events.map((event) => JSON.stringify(event)));
  return [...logs].flatMap(([log, entries]) => {
    const found = entries.flatMap((entry) => {
      const [event] = readEvents(new Map([[log, [entry]]]));
      return event && ofJob.has(JSON.stringify(event)) ? { entry, event } : [];
    });
    // No decision depends on a recorded event. Releases without a record decide by their events.
    const moved = isOver ? found : found.slice(0, -1).filter(({ event }) => event.recorded === true);
    const removed = [...moved.map(({ entry }) => entry), ...(isOver ? entries.filter(isCopy) : [])];
    return removed.length > 0 ? { log, entries: removed, events: moved.map(({ event }) => event) } : [];
  });
}

/** Leaves out the events that `planMoves` takes at once. No decision needs them, and they are many. */
export function withoutPastEvents(entries: readonly string[]): readonly string[] {
  return entries.filter((entry, index) => index === entries.length - 1 || !entry.includes('"recorded":true'));
}
