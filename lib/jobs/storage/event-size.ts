import { shorten } from '../../common/redact.js';
import { shortHash } from '../job-identity.js';
import { LONGEST_ENTRY, type JobEvent, type RecordedRun } from './job-events.js';

/** The most that the end of a run needs beyond the event of its start, if its error is cut away. */
const ROOM_FOR_END = 55;
/** This much of an error usually says what has happened. */
const USEFUL_ERROR_LENGTH = 100;

/**
 * Returns the event so that it fits into an entry of a log. It loses the cause of its error first, then the end of a long
 * error, then what the record of the job has too, and then more of the error. It never loses what identifies its run.
 */
export function fitIntoEntry(whole: JobEvent): JobEvent {
  const event = withFittingKey(whole);
  if (excessOf(event) <= 0) return event;
  const { run } = event;
  if (!run) return { ...event, key: undefined };
  const withoutCause = { ...event, run: { ...run, cause: undefined } };
  const shortened = withFittingError(withoutCause, USEFUL_ERROR_LENGTH);
  return excessOf(shortened) <= 0 ? shortened : withFittingError(withoutCopiesOfRecord(withoutCause), 0);
}

function withFittingError(event: JobEvent, shortestLength: number): JobEvent {
  const { run } = event;
  const excess = excessOf(event);
  if (excess <= 0 || run?.error === undefined) return event;
  // The ellipsis takes one character.
  const error = shorten(run.error, Math.max(shortestLength, run.error.length - excess - 1));
  return { ...event, run: { ...run, error } };
}

/** A reader joins the start and the end of a run by their key. So either both have it, or both have its hash. */
function withFittingKey(event: JobEvent): JobEvent {
  const { run } = event;
  if (!run) return event;
  const start: RecordedRun = {
    ...run,
    durationMs: undefined,
    error: undefined,
    cause: undefined,
    transferred: undefined,
  };
  const hasRoom = excessOf(withoutCopiesOfRecord({ ...event, run: start })) + ROOM_FOR_END <= 0;
  return hasRoom ? event : { ...event, run: { ...run, key: '', keyHash: shortHash(run.key) } };
}

/** These fields are read only if the store has lost the record, but not the history. */
function withoutCopiesOfRecord(event: JobEvent): JobEvent {
  return { ...event, zone: undefined, overdueAt: undefined, catchUpMs: undefined };
}

function excessOf(event: JobEvent): number {
  return JSON.stringify(event).length - LONGEST_ENTRY;
}
