import { JOB_KINDS, type JobKind } from '../job-kind.js';
import {
  handoversOf,
  orderOf,
  type CallEntry,
  type LoopEntry,
  type MethodEntry,
  type RunState,
  type TimeEntry,
} from '../record/time-entry.js';

/** The stored form of all types of `TimeEntry`. */
export interface StoredEntry extends Omit<
  MethodEntry & Pick<CallEntry, 'mark' | 'cause'> & Pick<LoopEntry, 'startedAt'>,
  'type' | 'state'
> {
  readonly state: RunState;
  /** The result of `orderOf`, by which entries are merged. */
  readonly token: number;
  readonly isCall?: boolean | undefined;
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
    isInDoubt,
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
  return { ...base, type: 'method', state, handovers, token, key, firstKey, holder, hasFailed, isInDoubt, retryAt };
}
