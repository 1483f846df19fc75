import { isInPause, isPaused, MOST_REQUESTS, nextStamp, type JobRecord, type RequestedRun } from './job-record.js';
import type { Execution } from './job-transitions.js';
import { outcomeOf } from './past-runs.js';
import { merge } from './record-merge.js';
import type { EndState } from './time-entry.js';

export type RequestTerms = Pick<RequestedRun, 'ifIncomplete' | 'evenIfPaused'>;

/** An operator has asked for a run for this time. That replaces an earlier request for it. */
export function requested(record: JobRecord, time: number, now: number, terms: RequestTerms = {}): JobRecord {
  const requestedAt = Math.max(nextStamp(record, now), (record.requests?.at(-1)?.requestedAt ?? 0) + 1);
  const request: RequestedRun = { time, requestedAt, state: 'waiting', at: requestedAt, token: 0 };
  const { ifIncomplete, evenIfPaused } = terms;
  return withRequest(
    record,
    { ...request, ...(ifIncomplete && { ifIncomplete }), ...(evenIfPaused && { evenIfPaused }) },
    now,
  );
}

export function requestStarted(record: JobRecord, request: RequestedRun, execution: Execution, now: number): JobRecord {
  return withRequest(record, { ...request, ...execution, state: 'running', at: now }, now);
}

export function requestEnded(
  record: JobRecord,
  request: RequestedRun,
  state: Exclude<RequestedRun['state'], 'waiting' | 'running'>,
  now: number,
): JobRecord {
  // A range retry that was requested during this run must see its failure as new.
  const at = state === 'failed' || state === 'lost' ? Math.max(request.at, now) : request.at;
  return withRequest(record, { ...request, state, at, key: undefined, holder: undefined }, now);
}

/**
 * The run for this request has ended. It also answers each request for its time that was made until now, as by a double
 * click that has reached an instance before that could see the start. The latest request for a time replaces the others,
 * so this one counts as made now. An interrupted run answers nothing, because an operator can have retried it already.
 */
export function requestRunEnded(record: JobRecord, request: RequestedRun, state: EndState, now: number): JobRecord {
  if (state === 'lost') return requestEnded(record, request, state, now);
  const requestedAt = Math.max(now, (findRequest(record, request.time) ?? request).requestedAt);
  return requestEnded(record, { ...request, requestedAt }, state, now);
}

export function findRequest({ requests }: JobRecord, time: number): RequestedRun | undefined {
  return requests?.find((request) => request.time === time);
}

export function findRequests({ requests = [] }: JobRecord, state: RequestedRun['state']): RequestedRun[] {
  return requests.filter((request) => request.state === state);
}

/** Returns the waiting requests that no pause holds back, oldest first. */
export function findStartableRequests(record: JobRecord): RequestedRun[] {
  return findRequests(record, 'waiting').filter(({ evenIfPaused }) => evenIfPaused || !isPaused(record));
}

/** Whether the request waits for a time that the job does not owe, so that it is no sign of a problem. */
export function isWaitingExtraRun(record: JobRecord, { time, state }: RequestedRun): boolean {
  if (state !== 'waiting') return false;
  const outcome = outcomeOf(record, time);
  // The times of a pause get their outcome only at its end.
  return outcome === 'missed' ? isInPause(record, time) : ['done', 'resolved', 'paused', 'unknown'].includes(outcome);
}

/** Returns the times whose regular or requested run has not ended. */
export function findRunningTimes({ times, requests = [] }: JobRecord): number[] {
  return [...times, ...requests].filter(({ state }) => state === 'running').map(({ time }) => time);
}

export function isOpenRequest({ state }: RequestedRun): boolean {
  return state !== 'done' && state !== 'resolved';
}

/** Whether the request has failed or was lost, although another run has completed its time. The job then owes nothing. */
export function isFailedExtraRun(record: JobRecord, { time, state }: RequestedRun): boolean {
  return (state === 'failed' || state === 'lost') && outcomeOf(record, time) === 'done';
}

/** Returns the open request that a request for this time would push out of the record. */
export function findDisplacedRequest(record: JobRecord, time: number): RequestedRun | undefined {
  const { requests = [] } = record;
  const [oldest] = requests;
  const isFull = requests.length >= MOST_REQUESTS && !findRequest(record, time);
  return isFull && isOpenRequest(oldest!) && !isFailedExtraRun(record, oldest!) ? oldest : undefined;
}

/** Moves open requests to the end of the list, so that a request for this time pushes out a closed one, if there is any. */
export function withRoomFor(record: JobRecord, time: number, now: number): JobRecord {
  let current = record;
  for (let moves = 0; moves < MOST_REQUESTS; moves++) {
    const displaced = findDisplacedRequest(current, time);
    if (!displaced) break;
    const requestedAt = current.requests!.at(-1)!.requestedAt + 1;
    current = withRequest(current, { ...displaced, requestedAt }, now);
  }
  return current;
}

function withRequest(record: JobRecord, request: RequestedRun, now: number): JobRecord {
  return merge(record, [{ requests: [request] }], now);
}
