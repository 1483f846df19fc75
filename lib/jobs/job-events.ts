import type { SharedLogs } from '../stores/shared-logs.js';

/*
 * The stored history of jobs. Each job has one log for each type of event, `<name> <type>`, so that frequent events don't
 * replace rare ones. If two jobs have the same name, their logs are `<name> #<id> <type>`. An entry is a `JobEvent` in
 * JSON. Earlier releases read the same logs, and write events without `id`.
 */

/** What happened to a job, with its schedule at that time. All times are in ms since 1970. */
export interface JobEvent {
  readonly at: number;
  readonly schedule: string;
  readonly id?: string | undefined;
  /** The first key of the lock, for an event without `run`. */
  readonly key?: string | undefined;
  readonly zone?: string | undefined;
  readonly nextAt?: number | undefined;
  /** The job is overdue after this time, unless a run succeeds. Undefined for a job that runs only once. */
  readonly overdueAt?: number | undefined;
  /** The option `catchUp`. It is the evidence that the store would know of a later run. */
  readonly catchUpMs?: number | undefined;
  readonly mode?: JobMode | undefined;
  readonly run?: RecordedRun | undefined;
  readonly note?: JobNote | undefined;
}

/**
 * How a job differs from a `@Cron` method that runs once for each scheduled time: it is an `interval`, is `called` by a
 * job, names its work with `once`, or runs on `each` instance.
 */
export type JobMode = 'interval' | 'called' | 'once' | 'each';

export interface RecordedRun {
  readonly token: number;
  readonly key: string;
  readonly pod: string;
  readonly pid: number;
  readonly scheduledAt?: number | undefined;
  readonly startedAt: number;
  readonly attempt?: number | undefined;
  readonly durationMs?: number;
  readonly error?: string | undefined;
  readonly transferred?: true | undefined;
}

/** What is known about a scheduled time apart from its runs. */
export interface JobNote {
  /**
   * - `due`: it has passed. Events only name the next time, and a downtime can last longer.
   * - `called`: a job has called the method for it. Only such a call reveals the schedule of a method with `oncePerTick`.
   * - `heartbeat`: that job still runs.
   * - `finished`, `interrupted`: that job has ended on an instance that ran some of its calls, or a shutdown has cut it off.
   * - `omitted`: that job has skipped its call with the key of the event, and has found no mark for it.
   * - `unneeded`: the work that the job names with `once` was done already.
   * - `marked`: its mark exists, although the end of its run is not recorded.
   * - `unclear`: a process held the key that may have run the job without a record.
   * - `exhausted`: all automatic attempts are used.
   * - `retry`, `resolved`: the decision of an operator.
   */
  readonly kind:
    | 'due'
    | 'called'
    | 'heartbeat'
    | 'finished'
    | 'interrupted'
    | 'omitted'
    | 'unneeded'
    | 'marked'
    | 'unclear'
    | 'exhausted'
    | 'retry'
    | 'resolved';
  readonly scheduledAt: number;
  /** The token of the last run at that moment, or 0. */
  readonly afterToken?: number;
  /** How long after the scheduled time the job has made its first call. */
  readonly delayMs?: number;
  /** The mark that an omitted call lacks. */
  readonly mark?: string;
}

/**
 * `scheduled`: an application has started with a new schedule. `gap`: an `interrupted` or `omitted` note, which the notes
 * of other instances must not replace. `forgotten`: earlier events don't count any more.
 */
const TYPES = ['scheduled', 'running', 'done', 'failed', 'lost', 'gap', 'note', 'forgotten'] as const;
export type JobEventType = (typeof TYPES)[number];
export type StoredEvent = JobEvent & { readonly type: JobEventType; readonly name: string };

/** The events of one job in the order of their times, under all names and ids that it has had. */
export type JobEvents = readonly StoredEvent[];

const LOG_NAME = new RegExp(`^(.+?)(?: #[0-9a-f]{12})? (${TYPES.join('|')})$`, 's');
const LATEST_TIME = 8.64e15;

export function keyOf({ key, run }: JobEvent): string {
  return run?.key ?? key ?? '';
}

/** Whether the job has to start at `nextAt` of this event. Notes that don't come from a tick can be written at any time. */
export function announcesNextTime({ note }: JobEvent): boolean {
  return !note || note.kind === 'called' || note.kind === 'unneeded';
}

/** Returns the note of the last tick that has found the work of `once` done. */
export function lastUnneeded(events: JobEvents): StoredEvent | undefined {
  return events.findLast(({ note }) => note?.kind === 'unneeded');
}

export function hasSameSchedule(one: Pick<JobEvent, 'schedule' | 'zone'>, other: typeof one): boolean {
  return one.schedule === other.schedule && (one.zone ?? other.zone) === (other.zone ?? one.zone);
}

/** Returns the events of each job. Skips what is not an event, because other programs can use the logs too. */
export function readJobs(logs: SharedLogs): JobEvents[] {
  const events = [...logs].flatMap(([log, entries]) => {
    const [, name, type] = LOG_NAME.exec(log) ?? [];
    return name === undefined
      ? []
      : entries.flatMap(parseEvent).map((event) => ({ ...event, name, type: type as JobEventType }));
  });
  const byTime = (one: StoredEvent, other: StoredEvent): number =>
    one.at - other.at || TYPES.indexOf(one.type) - TYPES.indexOf(other.type);
  return groupByJob(events).map((job) => job.sort(byTime));
}

function parseEvent(entry: string): JobEvent[] {
  try {
    const event = JSON.parse(entry) as JobEvent;
    const { at, nextAt = 0, schedule, id = '', run, note } = event;
    const numbers = [
      at,
      nextAt,
      ...(run ? [run.startedAt, run.scheduledAt ?? 0, run.pid] : []),
      note ? note.scheduledAt : 0,
    ];
    const texts = [schedule, id, keyOf(event), ...(run ? [run.pod, run.error ?? ''] : [])];
    const hasNumbers = numbers.every((each) => typeof each === 'number' && Math.abs(each) <= LATEST_TIME);
    return hasNumbers && texts.every((each) => typeof each === 'string') ? [event] : [];
  } catch {
    return [];
  }
}

function groupByJob(events: readonly StoredEvent[]): StoredEvent[][] {
  const earlierIds = new Map<string, string>();
  const firstId = (id: string): string => (earlierIds.has(id) ? firstId(earlierIds.get(id)!) : id);
  const idsByTrait = new Map<string, string>();
  const found: [id: string, event: StoredEvent][] = [];
  // Runs come before other events without an id, because only their key reveals a job that has another name now.
  const rank = ({ id, run }: JobEvent): number => (id ? 0 : run ? 1 : 2);
  for (const event of events.toSorted((one, other) => rank(one) - rank(other))) {
    const { name, schedule, mode } = event;
    const key = keyOf(event);
    const [exact, ...withKey] = [
      [name, key, schedule],
      [name, key, ''],
      ['', key, schedule],
    ].map((trait) => trait.join('\n')) as [string, ...string[]];
    const [withoutKey, anyKey] = [[`${name}\n\n${schedule}`, name], `${name}\n*`];
    const traits = key === '' ? withoutKey : [exact, ...withKey, anyKey];
    const id = event.id ?? traits.map((trait) => idsByTrait.get(trait)).find(Boolean);
    // The id changes if the job gets a name in `@Cron`, or another job gets its key.
    const sameJob = event.id && key !== '' ? idsByTrait.get(exact) : undefined;
    if (sameJob && firstId(sameJob) !== firstId(id!)) earlierIds.set(firstId(id!), firstId(sameJob));
    for (const trait of id ? [exact, ...withKey, ...withoutKey, ...(mode === 'called' ? [anyKey] : [])] : []) {
      if (!idsByTrait.has(trait)) idsByTrait.set(trait, id!);
    }
    found.push([id ?? name, event]);
  }
  const jobs = new Map<string, StoredEvent[]>(found.map(([id]) => [firstId(id), []]));
  for (const [id, event] of found) jobs.get(firstId(id))!.push(event);
  return [...jobs.values()];
}
