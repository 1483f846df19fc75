import { shorten } from '../../common/redact.js';
import { MAX_LOG_ENTRIES, type SharedLogs } from '../../stores/support/shared-logs.js';
import { isTime, LONGEST_ENTRY } from './job-events.js';
import { parseArray } from './record-format.js';

/*
 * The history keeps the last failures, but a report shows the oldest open one. So the errors of open runs are copied to
 * the log `<record id> errors`. An entry is a JSON array of items, and an item is `[time, startedAt, message]`. No run
 * reads or writes this log.
 */

export interface KeptError {
  /** The scheduled time. */
  readonly time: number;
  /** The error of a later execution for that time replaces this one. */
  readonly startedAt: number;
  /** As the history has it, with its cause. Empty if the error has neither. */
  readonly message: string;
}

/** One for each span of a full ledger, and for each request. */
export const MOST_KEPT_ERRORS = 60;
const DAY_MS = 86_400_000;
/** The log is renewed each day while it is needed, so it ends by itself, also on a store that can't remove entries. */
const [RENEW_AFTER_MS, KEEP_FOR_MS] = [DAY_MS, 31 * DAY_MS];

type WriteLog = (log: string, superseded: readonly string[], entries: string[], keepForMs: number) => Promise<void>;

export function errorLogOf(recordId: string): string {
  return `${recordId} errors`;
}

/** The errors that the store keeps for the open runs of each job, as this instance has last read or written them. */
export class KeptErrors {
  readonly #entries = new Map<string, readonly string[]>();
  readonly #writtenAt = new Map<string, number>();

  constructor(private readonly write: WriteLog) {}

  /** Can have several errors for one time, and errors of runs that are closed by now. */
  of(id: string): KeptError[] {
    return (this.#entries.get(id) ?? []).flatMap(parseArray).flatMap(decodeError);
  }

  /** @param recordIds includes the former ids of the job */
  noteRead(id: string, recordIds: readonly string[], logs: SharedLogs): void {
    this.#entries.set(
      id,
      recordIds.flatMap((each) => logs.get(errorLogOf(each)) ?? []),
    );
  }

  delete(id: string): void {
    this.#entries.delete(id);
    this.#writtenAt.delete(id);
  }

  /**
   * Replaces the errors of a job, unless the store has them.
   * @throws LockUnavailableError
   */
  async save(id: string, errors: readonly KeptError[], now: number): Promise<void> {
    if (errors.length === 0) return;
    const [stored, entries] = [this.#entries.get(id) ?? [], encodeErrors(errors)];
    const isFresh = now < (this.#writtenAt.get(id) ?? 0) + RENEW_AFTER_MS;
    if (isFresh && entries.every((entry) => stored.includes(entry))) return;
    await this.write(errorLogOf(id), stored, entries, KEEP_FOR_MS);
    this.#entries.set(id, entries);
    this.#writtenAt.set(id, now);
  }
}

/** If there are more errors than a log has entries, several share an entry, and long messages get shorter. */
function encodeErrors(errors: readonly KeptError[]): string[] {
  const perEntry = Math.ceil(errors.length / MAX_LOG_ENTRIES);
  // A bracket or a comma stands before each item, and a bracket after the last one.
  const longestItem = Math.floor((LONGEST_ENTRY - 1) / perEntry) - 1;
  const items = errors.map((error) => encodeError(error, longestItem));
  const entries: string[] = [];
  while (items.length > 0) entries.push(`[${items.splice(0, perEntry).join()}]`);
  return entries;
}

function encodeError({ time, startedAt, message }: KeptError, longest: number): string {
  // JSON takes up to six characters for one of the message, so the excess doesn't say how many have to go.
  for (let length = message.length; ; length--) {
    const item = JSON.stringify([time, startedAt, shorten(message, length)]);
    if (item.length <= longest) return item;
  }
}

/** Skips what is not an item, because other programs can use the logs too. */
function decodeError(item: unknown): KeptError[] {
  const [time, startedAt, message] = Array.isArray(item) ? item : [];
  return isTime(time) && isTime(startedAt) && typeof message === 'string' ? [{ time, startedAt, message }] : [];
}
