import type { SharedLogs } from '../../../stores/support/shared-logs.js';
import { isCopy, readEvents, type JobEvents } from '../job-events.js';

/* The old formats have their events in the shared logs. An instance that has the job moves them to the archive. */

/** The entries to remove from one of the shared logs. */
export interface Move {
  readonly log: string;
  readonly entries: readonly string[];
  /** The removed events that the archive needs. */
  readonly events: JobEvents;
}

/** @param events those of one job. The logs can also have events of other jobs with its name. */
export function planMoves(logs: SharedLogs, events: JobEvents): Move[] {
  const ofJob = new Set(events.map((event) => JSON.stringify(event)));
  return [...logs].flatMap(([log, entries]) => {
    const found = entries.flatMap((entry) => {
      const [event] = readEvents(new Map([[log, [entry]]]));
      return event && ofJob.has(JSON.stringify(event)) ? { entry, event } : [];
    });
    const removed = [...found.map(({ entry }) => entry), ...entries.filter(isCopy)];
    return removed.length > 0 ? { log, entries: removed, events: found.map(({ event }) => event) } : [];
  });
}
