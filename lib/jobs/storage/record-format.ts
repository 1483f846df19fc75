import type { JobLabel } from '../job-identity.js';
import { isJobKind, type JobKind } from '../job-kind.js';
import {
  OBSTACLE_REASONS,
  REQUEST_STATES,
  type Decision,
  type JobRecord,
  type Obstacle,
  type Pause,
  type RecordedSchedule,
  type RecordPart,
  type RequestedRun,
  type RangeRetry,
  type RunDurations,
} from '../record/job-record.js';
import { OPEN_RESULTS, type OpenSpan } from '../record/ledger.js';
import type { Span } from '../record/span.js';
import { OUTCOMES, type Outcomes, type OutcomeSpan } from '../record/outcomes.js';
import { MISS_CAUSES, RUN_STATES } from '../record/time-entry.js';
import { isTime, LONGEST_ENTRY } from './job-events.js';
import { fromStoredEntry, toStoredEntry, type StoredEntry } from './stored-entry.js';
import { importAbandonedRun, type AbandonedRun } from './old-formats/abandoned-run.js';

/*
 * A record is stored in the log `<record id> record`. An entry is a JSON array of items, and
 * an item is an array with its type and its fields, in the order of the tables below. A large record takes several
 * entries. Readers skip items of other types and further fields, so new ones can be added at the end.
 *
 * But an instance that rewrites a record drops what it has skipped, so a fact that must survive a rollback needs a log of
 * its own. The ledger is in `<record id> ledger`, in the same format, and the retries of ranges are in
 * `<record id> series`. Only a job that has such facts has these logs. The outcomes are in the record, because each run
 * changes them.
 */

type Check = (value: unknown) => boolean;
type Fields<T> = { readonly [Name in keyof T]-?: Check };

const isText: Check = (value) => typeof value === 'string';
const isFlag: Check = (value) => value === undefined || value === true;
const optional =
  (check: Check): Check =>
  (value) =>
    value === undefined || check(value);

const REQUEST = {
  time: isTime,
  requestedAt: isTime,
  state: (value) => REQUEST_STATES.some((state) => state === value),
  at: isTime,
  token: Number.isFinite,
  key: optional(isText),
  holder: optional(isText),
  ifIncomplete: isFlag,
  evenIfPaused: isFlag,
  isInDoubt: isFlag,
} satisfies Fields<RequestedRun>;

const ITEMS = {
  job: {
    id: isText,
    name: isText,
    kind: isJobKind,
    at: isTime,
    key: optional(isText),
    variant: optional(isText),
    hasChangingKey: isFlag,
    givenName: optional(isText),
  } satisfies Fields<JobRecord['label']>,
  time: {
    time: isTime,
    state: (value) => RUN_STATES.some((state) => state === value),
    at: isTime,
    schedule: isText,
    executions: Number.isInteger,
    handovers: Number.isInteger,
    token: Number.isFinite,
    catchUpUntil: optional(isTime),
    key: optional(isText),
    holder: optional(isText),
    hasFailed: isFlag,
    aliveUntil: optional(isTime),
    isCall: isFlag,
    mark: optional(isText),
    cause: optional((value) => MISS_CAUSES.some((cause) => cause === value)),
    retryAt: optional(isTime),
    backlog: optional(isTime),
    firstKey: optional(isText),
    startedAt: optional(isTime),
    isInDoubt: isFlag,
  } satisfies Fields<StoredEntry>,
  decision: {
    kind: (value) => value === 'retry' || value === 'resolved',
    time: isTime,
    afterToken: Number.isFinite,
    at: isTime,
  } satisfies Fields<Decision>,
  pause: {
    at: isTime,
    by: isText,
    since: isTime,
    until: optional(isTime),
    earlierSince: optional(isTime),
    earlierUntil: optional(isTime),
  } satisfies Fields<Pause>,
  // Only the formats without a ledger have this item, so it is read but not written.
  abandoned: {
    at: isTime,
    time: isTime,
    state: (value) => value === 'failed' || value === 'lost',
    executions: Number.isInteger,
    isResolved: isFlag,
  } satisfies Fields<AbandonedRun>,
  request: REQUEST,
  // 0.11.0 stores the waiting request of a loop under this name, so it is read but not written.
  loopRequest: REQUEST,
  series: {
    first: isTime,
    last: isTime,
    schedule: isText,
    requestedAt: isTime,
    delayedFrom: optional(isTime),
    delayedUntil: optional(isTime),
    endedAt: optional(isTime),
  } satisfies Fields<RangeRetry>,
  obstacle: {
    at: isTime,
    time: isTime,
    reason: (value) => OBSTACLE_REASONS.some((reason) => reason === value),
  } satisfies Fields<Obstacle>,
  success: { at: isTime, overdueAt: optional(isTime) } satisfies Fields<NonNullable<JobRecord['success']>>,
  durations: {
    at: isTime,
    runs: Number.isInteger,
    longestMs: isTime,
    earlierLongestMs: isTime,
  } satisfies Fields<RunDurations>,
  schedule: {
    text: isText,
    zone: optional(isText),
    since: isTime,
    seenAt: isTime,
    nextAt: optional(isTime),
    overdueAt: optional(isTime),
    lastRun: optional(isTime),
    catchUpMs: optional(isTime),
    isOff: isFlag,
    catchUpAttempts: optional(Number.isInteger),
    catchesUpAll: isFlag,
    isInterval: isFlag,
    returnedAt: optional(isTime),
    knownSince: optional(isTime),
  } satisfies Fields<RecordedSchedule>,
  open: {
    first: isTime,
    last: isTime,
    schedule: isText,
    result: (value) => OPEN_RESULTS.some((result) => result === value),
    executions: Number.isInteger,
    count: optional(Number.isInteger),
    hasMore: isFlag,
    isSummary: isFlag,
  } satisfies Fields<OpenSpan>,
  closed: { first: isTime, last: isTime } satisfies Fields<Span>,
  span: {
    first: isTime,
    last: isTime,
    outcome: (value) => OUTCOMES.some((outcome) => outcome === value),
    schedule: optional(isText),
    count: optional(Number.isInteger),
    isNamed: isFlag,
    hasMore: isFlag,
    scope: optional(isText),
    token: optional(Number.isFinite),
  } satisfies Fields<OutcomeSpan>,
  kept: { keptFrom: isTime, severalKeysUntil: optional(isTime) },
  limits: { settledBefore: isTime, forgottenAt: isTime },
};
type ItemType = keyof typeof ITEMS;
const CHECKS = new Map<unknown, [string, Check][]>(
  Object.entries(ITEMS).map(([type, fields]) => [type, Object.entries<Check>(fields)]),
);

/** With a longer key or mark, an item may not fit into an entry. */
const LONGEST_TEXT = 150;
const LOG_NAME = /^([0-9a-f]{12}) record$/;

/** The logs beside that of a record. */
export const SIDE_LOGS = ['ledger', 'series'] as const;
export type SideLog = (typeof SIDE_LOGS)[number];

export function recordLogOf(recordId: string): string {
  return `${recordId} record`;
}

export function sideLogOf(recordLog: string, side: SideLog): string {
  return recordLog.replace(/record$/, side);
}

export function isRecordLog(log: string): boolean {
  return LOG_NAME.test(log);
}

/** Returns undefined if the record has no room for the text. */
export function ifShort(text: string | undefined): string | undefined {
  return text !== undefined && JSON.stringify(text).length <= LONGEST_TEXT ? text : undefined;
}

/** The times and outcomes come before the schedules: if only the first entries are written, `nextAt` must not pass over them. */
export function encodeRecord(record: JobRecord): string[] {
  const { label, times, decision, pause, requests = [], obstacle, success, durations, schedules } = record;
  const { keptFrom = 0, spans = [], severalKeysUntil } = record.outcomes ?? {};
  const items = [
    encodeItem('job', { ...label, key: ifShort(label.key) } satisfies JobLabel),
    ...times
      .map(toStoredEntry)
      .map(({ key, mark, firstKey, ...entry }) =>
        encodeItem('time', { ...entry, key: ifShort(key), mark: ifShort(mark), firstKey: ifShort(firstKey) }),
      ),
    ...spans.map((span) => encodeItem('span', span)),
    ...(keptFrom > 0 || severalKeysUntil ? [encodeItem('kept', { keptFrom, severalKeysUntil })] : []),
    ...(decision ? [encodeItem('decision', decision)] : []),
    ...(pause ? [encodeItem('pause', pause)] : []),
    ...requests.map((request) => encodeItem('request', { ...request, key: ifShort(request.key) })),
    ...(obstacle ? [encodeItem('obstacle', obstacle)] : []),
    ...(success ? [encodeItem('success', success)] : []),
    ...(durations ? [encodeItem('durations', durations)] : []),
    ...schedules.map((schedule) => encodeItem('schedule', schedule)),
    encodeItem('limits', record),
  ];
  return toEntries(items);
}

/** The open spans come first: if only the first entries are written, no closed spans must be joined across them. */
export function encodeSideLog({ ledger, rangeRetries = [] }: JobRecord, side: SideLog): string[] {
  if (side === 'series') return toEntries(rangeRetries.map((each) => encodeItem('series', each)));
  const { open = [], closed = [] } = ledger ?? {};
  return toEntries([
    ...open.map((span) => encodeItem('open', span)),
    ...closed.map((span) => encodeItem('closed', span)),
  ]);
}

function toEntries(items: readonly string[]): string[] {
  const entries: string[][] = [];
  for (const item of items) {
    const last = entries.at(-1);
    if (last && `[${[...last, item].join()}]`.length <= LONGEST_ENTRY) last.push(item);
    else entries.push([item]);
  }
  return entries.map((entry) => `[${entry.join()}]`);
}

/** Skips what is not an item, because other programs can use the logs too. */
export function decodeRecord(entries: readonly string[]): RecordPart[] {
  const items = [...new Set(entries)]
    .flatMap(parseArray)
    .flatMap((item) => (Array.isArray(item) && decodeItem(item)) || []);
  const label = items.find(({ type }) => type === 'job')?.fields as JobLabel | undefined;
  const parts = items.map(({ type, fields }) => toPart(type, fields, label?.kind ?? 'cron'));
  const abandoned = items.flatMap(({ type, fields }) => (type === 'abandoned' ? (fields as AbandonedRun) : []));
  return [...parts, ...importAbandonedRun(abandoned, parts)];
}

function decodeItem(item: readonly unknown[]): { type: ItemType; fields: object } | undefined {
  const checks = CHECKS.get(item[0]);
  if (!checks) return undefined;
  const fields: Record<string, unknown> = {};
  for (const [index, [name, check]] of checks.entries()) {
    fields[name] = item[index + 1] ?? undefined;
    if (!check(fields[name])) return undefined;
  }
  return { type: item[0] as ItemType, fields };
}

function toPart(type: ItemType, fields: object, kind: JobKind): RecordPart {
  switch (type) {
    case 'job':
      return { label: fields as JobRecord['label'] };
    case 'time':
      return { times: [fromStoredEntry(fields as StoredEntry, kind)] };
    case 'schedule':
      return { schedules: [fields as RecordedSchedule] };
    case 'request':
    case 'loopRequest':
      return { requests: [fields as RequestedRun] };
    case 'series':
      return { rangeRetries: [fields as RangeRetry] };
    case 'open':
      return { ledger: { open: [fields as OpenSpan], closed: [] } };
    case 'closed':
      return { ledger: { open: [], closed: [fields as Span] } };
    case 'span':
      return { outcomes: { keptFrom: 0, spans: [fields as OutcomeSpan] } };
    case 'kept':
      return { outcomes: { ...(fields as Omit<Outcomes, 'spans'>), spans: [] } };
    case 'obstacle':
    case 'decision':
    case 'pause':
    case 'success':
    case 'durations':
      return { [type]: fields };
    case 'abandoned':
      return {};
    case 'limits':
      return fields;
  }
}

function encodeItem(type: ItemType, fields: object): string {
  const values = Object.keys(ITEMS[type]).map((name): unknown => Reflect.get(fields, name));
  return JSON.stringify([type, ...values.slice(0, values.findLastIndex((value) => value !== undefined) + 1)]);
}

export function parseArray(entry: string): unknown[] {
  try {
    const value: unknown = JSON.parse(entry);
    return Array.isArray(value) ? value : [];
  } catch {
    return [];
  }
}
