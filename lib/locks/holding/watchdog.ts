import { now, type Timestamp } from '../../common/deadline.js';
import { DeadlineTimer } from '../../common/deadline-timer.js';
import type { Runtime } from '../../common/runtime.js';

/** Something that the watchdog calls again and again, at times that it determines itself, until `unwatch`. */
export interface Watchable {
  /** When to call `onDue`, on the monotonic clock, as seen at this time. Infinity for never. */
  dueAt(at: Timestamp): number;
  /** How many ms `onDue` may be early, so that requests are sent together. It may then also be slightly late. */
  toleranceMs(at: Timestamp): number;
  /** Must move `dueAt` to a later time, or call `unwatch`. */
  onDue(at: Timestamp): void;
  /** Where the watchdog stores it. Only the watchdog writes these fields. */
  timerBucket: TimerBucket | undefined;
  timerBucketIndex: number;
}

/** Everything that is due within the same 50 ms. */
export interface TimerBucket {
  readonly index: number;
  readonly members: Watchable[];
  /** Not later than the earliest `dueAt` of its members. */
  firesAt: number;
}

/** After a machine was suspended, timers are late and only the clocks tell. So no timer is longer than this. */
const LONGEST_SLEEP_MS = 1000;
/** Wider buckets contain more that isn't due yet. Narrower ones are more to search. */
const BUCKET_MS = 50;
/** Enough for ttls of half a minute. */
const MOST_BUCKETS = 1024;
/** Due at once: one script per node, which blocks neither Redis nor this process for much longer than a millisecond. */
const BATCH_SIZE = 256;
/** The pause between batches lets other work run, and spreads the renewals of locks that were acquired together. */
const BATCH_PAUSE_MS = 5;
/** Two clocks that are read one after the other differ by less than this. */
const CLOCK_JUMP_MS = 5;

/**
 * Schedules the renewals and time limits of all locks of a manager, with one timer. What is due at about the same time
 * is handled together.
 */
export class Watchdog {
  readonly #buckets = new Map<number, TimerBucket>();
  /** What is being handled. */
  readonly #due = newBucket(Number.NaN);
  readonly #timer: DeadlineTimer;
  #count = 0;
  #clockDifference: number;

  constructor(
    private readonly runtime: Runtime,
    /** Runs a function that sends many requests to the store, so that they can be sent as one. */
    private readonly batch: (send: () => void) => void = (send) => send(),
  ) {
    this.#timer = new DeadlineTimer(runtime, () => this.#onTimer(), { longestDelayMs: LONGEST_SLEEP_MS });
    this.#clockDifference = clockDifference(now(runtime.clock));
  }

  /** The least length of a block of the event loop that still lasts, or has just ended. */
  get blockedMs(): number {
    return this.#timer.blockedMs;
  }

  watch(watchable: Watchable, at = now(this.runtime.clock)): void {
    this.#count++;
    this.#insert(watchable, at);
  }

  unwatch(watchable: Watchable): void {
    if (!watchable.timerBucket) return;
    remove(watchable);
    this.#count--;
    if (this.#count === 0) this.#timer.cancel();
  }

  /** Must be called when `dueAt` has become earlier. If it has become later, the watchdog notices by itself. */
  reschedule(watchable: Watchable, at = now(this.runtime.clock)): void {
    if (!watchable.timerBucket || watchable.dueAt(at) >= watchable.timerBucket.firesAt) return;
    remove(watchable);
    this.#insert(watchable, at);
  }

  /** Handles what is overdue, without waiting for the event loop to run its timers. */
  handleOverdue(): void {
    this.#timer.fireIfDue();
  }

  #insert(watchable: Watchable, at: Timestamp): void {
    const dueAt = watchable.dueAt(at);
    const index = Math.floor(dueAt / BUCKET_MS);
    let bucket = this.#buckets.get(index);
    if (!bucket) {
      // Empty buckets are kept, because most of them are soon used again.
      if (this.#buckets.size >= MOST_BUCKETS) this.#deleteEmptyBuckets();
      this.#buckets.set(index, (bucket = newBucket(index)));
    }
    add(watchable, bucket);
    bucket.firesAt = Math.min(bucket.firesAt, dueAt);
    this.#timer.schedule(dueAt);
  }

  #deleteEmptyBuckets(): void {
    for (const { index, members } of this.#buckets.values()) if (members.length === 0) this.#buckets.delete(index);
  }

  #onTimer(): void {
    this.#deleteEmptyBuckets();
    const at = now(this.runtime.clock);
    this.#followWallClock(at);
    this.#collectDue(at);
    const due = [...this.#due.members];
    if (due.length > 0) {
      this.batch(() => {
        // One call may unwatch others.
        for (const watchable of due) if (watchable.timerBucket) watchable.onDue(at);
      });
      const after = now(this.runtime.clock);
      for (const watchable of due) {
        if (watchable.timerBucket !== this.#due) continue;
        remove(watchable);
        this.#insert(watchable, after);
      }
    }
    let next = Number.POSITIVE_INFINITY;
    for (const { firesAt } of this.#buckets.values()) next = Math.min(next, firesAt);
    const earliest = next <= at.monotonic ? at.monotonic + BATCH_PAUSE_MS : next;
    if (this.#count > 0) this.#timer.schedule(earliest);
  }

  /** Moves to `#due` everything that must be on time, and one batch of what may be early or late. */
  #collectDue(at: Timestamp): void {
    const { monotonic } = at;
    const sortedBuckets = (): TimerBucket[] => [...this.#buckets.values()].sort((a, b) => a.index - b.index);
    let room = BATCH_SIZE;
    // Nothing is handled early if nothing is due.
    if (!sortedBuckets().some((bucket) => bucket.firesAt <= monotonic && this.#isDue(bucket, at))) return;
    // `#isDue` can have added buckets.
    for (const bucket of sortedBuckets()) {
      if (bucket.firesAt > monotonic + LONGEST_SLEEP_MS || (bucket.firesAt > monotonic && room === 0)) continue;
      let firesAt = Number.POSITIVE_INFINITY;
      // Backwards, because `remove` fills the gap with the last member, which has been checked then.
      for (let index = bucket.members.length - 1; index >= 0; index--) {
        const watchable = bucket.members[index]!;
        const dueAt = watchable.dueAt(at);
        const toleranceMs = watchable.toleranceMs(at);
        if (dueAt - toleranceMs <= monotonic && (toleranceMs === 0 || room-- > 0)) {
          remove(watchable);
          add(watchable, this.#due);
        } else firesAt = Math.min(firesAt, dueAt);
      }
      room = Math.max(room, 0);
      bucket.firesAt = firesAt;
    }
  }

  /** Moves members whose `dueAt` has become later to their new bucket. Returns whether any member is due. */
  #isDue(bucket: TimerBucket, at: Timestamp): boolean {
    let isDue = false;
    let firesAt = Number.POSITIVE_INFINITY;
    for (let index = bucket.members.length - 1; index >= 0; index--) {
      const watchable = bucket.members[index]!;
      const dueAt = watchable.dueAt(at);
      isDue ||= dueAt <= at.monotonic;
      if (Math.floor(dueAt / BUCKET_MS) > bucket.index) {
        remove(watchable);
        this.#insert(watchable, at);
      } else firesAt = Math.min(firesAt, dueAt);
    }
    bucket.firesAt = firesAt;
    return isDue;
  }

  /** If the wall clock has jumped ahead, everything may be due earlier. */
  #followWallClock(at: Timestamp): void {
    const difference = clockDifference(at);
    const hasJumped = difference > this.#clockDifference + CLOCK_JUMP_MS;
    this.#clockDifference = difference;
    if (!hasJumped) return;
    const all = [...this.#buckets.values()].flatMap(({ members }) => members);
    this.#buckets.clear();
    for (const watchable of all) this.#insert(watchable, at);
  }
}

/**
 * Calls a function once, unless it is cancelled before. Uses the timer of the watchdog, so that it costs no timer per
 * request.
 */
export class Timeout implements Watchable {
  timerBucket: TimerBucket | undefined = undefined;
  timerBucketIndex = 0;

  /** @param endsAt on the monotonic clock */
  constructor(
    private readonly watchdog: Watchdog,
    private readonly endsAt: number,
    private readonly onTimeout: () => void,
    at: Timestamp,
  ) {
    watchdog.watch(this, at);
  }

  dueAt(): number {
    return this.endsAt;
  }

  toleranceMs(): number {
    return 0;
  }

  onDue(): void {
    this.cancel();
    this.onTimeout();
  }

  cancel(): void {
    this.watchdog.unwatch(this);
  }
}

function newBucket(index: number): TimerBucket {
  return { index, members: [], firesAt: Number.POSITIVE_INFINITY };
}

function add(watchable: Watchable, bucket: TimerBucket): void {
  watchable.timerBucket = bucket;
  watchable.timerBucketIndex = bucket.members.push(watchable) - 1;
}

function remove(watchable: Watchable): void {
  const { members } = watchable.timerBucket!;
  const last = members.pop()!;
  if (last !== watchable) {
    members[watchable.timerBucketIndex] = last;
    last.timerBucketIndex = watchable.timerBucketIndex;
  }
  watchable.timerBucket = undefined;
}

function clockDifference({ wall, monotonic }: Timestamp): number {
  return wall - monotonic;
}
