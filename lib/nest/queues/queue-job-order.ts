import { Backoff } from '../../common/backoff.js';
import { msUntil } from '../../common/deadline.js';
import { pause } from '../../common/promises.js';
import { systemRuntime } from '../../common/runtime.js';
import type { Shutdown } from '../../locks/shutdown/shutdown.js';
import { isActive, isStillQueued, moveToFront, priorityOf, type QueueJob } from './postponement.js';
import type { PostponedQueueJobs } from './postponed-queue-jobs.js';

/** The pauses between two looks at a promoted job. An idle worker takes it at once, and a busy one may need long. */
const LOOK_BACKOFF = new Backoff(2, 1000);

/** What a job asks for. */
export interface QueueJobLock {
  readonly keys: readonly string[];
  readonly slots: number;
  readonly ttlMs: number;
  /** Whether the job has a `wait`, with which it lines up in its worker. */
  readonly waits: boolean;
}

type State =
  // The job is in the worker.
  | 'asking'
  | 'running'
  | 'leaving'
  // The job is in its queue.
  | 'awaitsTurn'
  | 'awaitsKey'
  | 'promoted';

/** The place of a job in the line of each of its keys. */
interface Place extends QueueJobLock {
  /** Lines are sorted by this, and then by `rank`. All have the same order, so jobs with several keys never wait for each other. */
  readonly priority: number;
  readonly rank: number;
  /** The keys in whose lines it still stands. */
  keys: readonly string[];
  /** On the monotonic clock. */
  readonly joinedAt: number;
  /** BullMQ creates an object for each start, so this also tells whether the job has come back meanwhile. */
  job: QueueJob;
  /** The next start of the job, if the worker has fetched it, but has not called the processor yet. */
  fetched?: QueueJob | undefined;
  state: State;
  /** When the queue starts a postponed job by itself, on the monotonic clock. */
  dueAt: number;
}

/**
 * Starts the jobs of one worker for each key by their priority, and then in the order in which it has received them. A
 * job that comes before its turn is postponed. Only the first jobs of a line cause requests, so its length costs
 * nothing here.
 */
export class QueueJobOrder {
  readonly #places = new Map<string, Place>();
  readonly #lines = new Map<string, Place[]>();
  #lastRank = 0;

  constructor(
    private readonly postponedQueueJobs: PostponedQueueJobs,
    private readonly shutdown: Pick<Shutdown, 'hasStarted'>,
  ) {}

  /** Whether the job is in the worker already, as in a call of `super.process`. */
  isInWorker(job: QueueJob): boolean {
    const state = this.#places.get(identify(job))?.state;
    return state === 'asking' || state === 'running';
  }

  /** A worker can fetch many further jobs before it starts this one. Meanwhile, the job looks like that of another worker. */
  onFetched(job: QueueJob): void {
    const place = this.#places.get(identify(job));
    if (place) place.fetched = job;
  }

  /** Returns whether the job may ask for its keys. If not, it must be postponed. */
  admit(job: QueueJob, lock: QueueJobLock): boolean {
    const known = this.#places.get(identify(job));
    // Such a job has waited in the line of another worker. If it lined up again at each worker, it could starve.
    const isFromOtherWorker = job.attemptsStarted > (known?.job.attemptsStarted ?? job.attemptsMade) + 1;
    const place = known ?? this.#join(job, lock, isFromOtherWorker);
    const isAdmitted = isFromOtherWorker || this.#hasTurn(place);
    place.job = job;
    place.fetched = undefined;
    place.state = isAdmitted ? 'asking' : 'leaving';
    return isAdmitted;
  }

  /** Returns the farthest place of the job in one of its lines, from 1. */
  positionOf(job: QueueJob): number {
    const place = this.#placeOf(job);
    if (!place) return 1;
    return Math.max(1, ...place.keys.map((key) => this.#lines.get(key)!.lastIndexOf(place) + 1));
  }

  onGranted(job: QueueJob): void {
    const place = this.#placeOf(job);
    if (!place) return;
    place.state = 'running';
    this.#advance(place.keys);
  }

  /** Call this when a job that was not admitted is back in its queue. */
  onHeldBack(job: QueueJob, delayMs: number): void {
    const place = this.#postpone(job, delayMs);
    if (!place) return;
    this.#leaveFreeKeys(place);
    this.#advance(place.keys);
  }

  /**
   * Call this when a refused job is back in its queue.
   * @param busy undefined in an outage. Then each later job that arrives lets this one try again.
   */
  onRefused(job: QueueJob, delayMs: number, busy?: { readonly key: string; readonly slots: number }): void {
    const place = this.#postpone(job, delayMs);
    if (!place) return;
    if (!busy) return this.#promoteWhenDue(place);
    this.#leaveFreeKeys(place, busy.key);
    this.#awaitKey(place, busy.key, busy.slots);
  }

  /** Call this at the end of each start. Only a postponed job keeps its place, so the retry of a failed one blocks nobody. */
  onEnded(job: QueueJob): void {
    const place = this.#placeOf(job);
    if (place && (place.state === 'leaving' || this.isInWorker(job))) this.#remove(place);
  }

  /** Returns undefined if this start of the job is not its latest one, or if the job has left its lines. */
  #placeOf(job: QueueJob): Place | undefined {
    const place = this.#places.get(identify(job));
    return place?.job === job ? place : undefined;
  }

  /** Among the jobs of its priority, one from another worker is placed by its age, and each other one at the end. */
  #join(job: QueueJob, lock: QueueJobLock, isFromOtherWorker: boolean): Place {
    const createdAt = job.timestamp ?? 0;
    this.#lastRank = Math.max(this.#lastRank, createdAt);
    const rank = isFromOtherWorker ? createdAt : this.#lastRank;
    const [priority, joinedAt] = [priorityOf(job), systemRuntime.clock.monotonic()];
    const place: Place = { ...lock, priority, rank, job, state: 'asking', dueAt: 0, joinedAt };
    const isAhead = (other: Place): boolean =>
      other.priority === priority ? !isFromOtherWorker || other.rank < rank : other.priority < priority;
    this.#places.set(identify(job), place);
    for (const key of lock.keys) {
      const line = this.#lines.getOrInsert(key, []);
      line.splice(line.findLastIndex(isAhead) + 1, 0, place);
    }
    return place;
  }

  #remove(place: Place): void {
    this.#places.delete(identify(place.job));
    this.#leave(place, place.keys);
  }

  /** The holder of the key that the job lacks may be awaiting a later job for another one of its keys. */
  #leaveFreeKeys(place: Place, busyKey?: string): void {
    if (systemRuntime.clock.monotonic() - place.joinedAt < place.ttlMs) return;
    const freeKeys = place.keys.filter((key) => key !== busyKey && this.#lines.get(key)![0] === place);
    this.#leave(place, freeKeys);
  }

  #leave(place: Place, keys: readonly string[]): void {
    place.keys = place.keys.filter((key) => !keys.includes(key));
    for (const key of keys) {
      const line = this.#lines.get(key)!;
      line.splice(line.indexOf(place), 1);
      if (line.length === 0) this.#lines.delete(key);
    }
    this.#advance(keys);
  }

  #postpone(job: QueueJob, delayMs: number): Place | undefined {
    const place = this.#placeOf(job);
    if (!place) return undefined;
    place.state = 'awaitsTurn';
    place.dueAt = systemRuntime.clock.monotonic() + delayMs;
    return place;
  }

  #hasTurn(place: Place): boolean {
    if (place.waits) return true;
    const isParallel = place.slots > 1;
    // Several slots can become free at once, and their jobs must not wait for each other's round trips.
    if (isParallel && place.state === 'promoted') return true;
    return this.#isOnlyBehind(place, ({ state }) => state === 'running' || (state === 'asking' && isParallel));
  }

  #isOnlyBehind(place: Place, isAllowed: (earlier: Place) => boolean): boolean {
    return place.keys.every(
      (key) => this.#lines.get(key)!.find((other) => other === place || !isAllowed(other)) === place,
    );
  }

  /** Gives their turn to the first jobs that don't run: one for each slot. */
  #advance(keys: readonly string[]): void {
    for (const key of keys) {
      const next: Place[] = [];
      for (const [index, place] of (this.#lines.get(key) ?? []).entries()) {
        if (place.state === 'running') continue;
        if (next.length >= place.slots) break;
        const isNext = this.#isOnlyBehind(place, (earlier) => earlier.state === 'running' || next.includes(earlier));
        if (isNext && place.state === 'awaitsTurn') {
          const mayBeFree = index < place.slots && !next.some(({ state }) => state === 'awaitsKey');
          if (mayBeFree) void this.#promote(place);
          else this.#awaitKey(place, key, place.slots);
        }
        next.push(place);
      }
    }
  }

  #awaitKey(place: Place, key: string, slots: number): void {
    const { job } = place;
    place.state = 'awaitsKey';
    const promote = async (): Promise<void> => {
      if (!this.#isDelayed(job)) throw new Error('The job is not delayed any more.');
      void this.#promote(place);
    };
    this.postponedQueueJobs.add(key, { promote }, msUntilDue(place), slots);
    this.#promoteWhenDue(place);
  }

  /** From then on, another worker can take the job, and only `#promote` would notice that. */
  #promoteWhenDue(place: Place): void {
    const { job } = place;
    const onDue = (): void => {
      if (this.#isDelayed(job)) void this.#promote(place);
    };
    systemRuntime.timers.start(onDue, msUntilDue(place));
  }

  #isDelayed(job: QueueJob): boolean {
    const state = this.#placeOf(job)?.state;
    return state === 'awaitsTurn' || state === 'awaitsKey';
  }

  /** Lets the queue start the job, and gives up its place if it doesn't come back to this worker. Never rejects. */
  async #promote(place: Place): Promise<void> {
    const { job } = place;
    const isExpected = (): boolean => this.#placeOf(job) !== undefined && !this.shutdown.hasStarted;
    if (!isExpected()) return;
    place.state = 'promoted';
    // A job that was due may have run and failed since, and then its delay is its `backoff`.
    const isQueued = msUntilDue(place) > 0 || (await isStillQueued(job));
    if (isQueued && isExpected()) await moveToFront(job);
    for (let look = 0; isExpected(); look++) {
      await pause(systemRuntime, LOOK_BACKOFF.pauseMs(look), undefined, true);
      if (isExpected() && !(await mayArrive(place)) && isExpected()) this.#remove(place);
    }
  }
}

/** Whether the job is still in its queue, or on its way from there to the processor of this worker. */
async function mayArrive(place: Place): Promise<boolean> {
  if (await isStillQueued(place.job)) return true;
  // The worker may have got the job together with that answer, and reports it a moment later.
  await pause(systemRuntime, 1, undefined, true);
  return place.fetched !== undefined && (await isActive(place.fetched));
}

/** The id of a removed job can be used again. */
function identify({ id, timestamp }: QueueJob): string {
  return `${timestamp}:${id}`;
}

function msUntilDue({ dueAt }: Place): number {
  return msUntil(systemRuntime.clock, dueAt);
}
