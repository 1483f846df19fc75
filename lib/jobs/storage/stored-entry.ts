import { JOB_KINDS, type JobKind } from '../job-kind.js';
import {
  handoversOf,
  orderOf,
  type CallEntry,
  type EntryBase,
  type MissCause,
  type RunState,
  type TimeEntry,
} from '../record/time-entry.js';

/** The stored form of all types of `TimeEntry`. */
export interface StoredEntry extends EntryBase {
  readonly state: RunState;
  readonly handovers: number;
  /** The result of `orderOf`, by which entries are merged. */
  readonly token: number;
  readonly key?: string | undefined;
  readonly firstKey?: string | undefined;
  readonly holder?: string | undefined;
  readonly hasFailed?: boolean | undefined;
  readonly isCall?: boolean | undefined;
  readonly mark?: string | undefined;
  readonly cause?: MissCause | undefined;
  readonly retryAt?: number | undefined;
  readonly startedAt?: number | undefined;
}

export function toStoredEntry(entry: TimeEntry): StoredEntry {
  const { type, ...fields } = entry;
  return { ...fields, handovers: handoversOf(entry), token: orderOf(entry), isCall: type === 'call' || undefined };
}

export function fromStoredEntry(stored: StoredEntry, kind: JobKind): TimeEntry {
  const {
    state,
    handovers,
    token,
    key,
    firstKey,
    holder,
    hasFailed,
    isCall,
    mark,
    cause,
    retryAt,
    startedAt,
    ...base
  } = stored;
  if (isCall) return { ...base, type: 'call', state: state as CallEntry['state'], token, key, mark, cause, retryAt };
  if (state === 'missed' || state === 'skipped') return { ...base, type: 'unstarted', state, executions: 0, cause };
  if (JOB_KINDS[kind].isLoop) return { ...base, type: 'loop', state, handovers, retryAt, startedAt };
  return { ...base, type: 'method', state, handovers, token, key, firstKey, holder, hasFailed, retryAt };
}
