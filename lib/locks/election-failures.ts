import { Backoff } from '../common/backoff.js';
import { formatDuration } from '../common/format-duration.js';
import { quote } from '../common/redact.js';
import type { LockCallContext } from './lock-call-context.js';

/** Pauses after a failure are random and double each time. Meanwhile, another instance can become the leader. */
const BACKOFF = new Backoff(1000, 30_000);
/** The health reports an election after this many failed rounds in a row. */
const REPEATED_FAILURES = 3;
/** A round that lasts longer has had a working leader, so its failure is not the same problem as the one before. */
const LONGEST_FAILING_ROUND_MS = 300_000;
/** A round counts as working after twice the duration of the last failed one, but not before this time. */
const SHORTEST_WORKING_ROUND_MS = 10_000;

/**
 * The failures of this process in one election. A round is the wait for the key and the leadership that follows. A long
 * round shows that a leader works, whether that is this process or the one that it waits for.
 */
export class ElectionFailures {
  #inRow = 0;
  /** Those since the last round that was longer than the longest pause. */
  #quickInRow = 0;
  /** When the present round counts as working, on the monotonic clock. */
  #worksAt = 0;
  #logged = '';

  constructor(
    private readonly key: string,
    private readonly context: Pick<LockCallContext, 'runtime' | 'log'>,
  ) {}

  get areRepeated(): boolean {
    return this.#inRow >= REPEATED_FAILURES && this.context.runtime.clock.monotonic() < this.#worksAt;
  }

  /**
   * Logs the failure of a round, unless it is the same as the last one.
   * @param startedAt when the round began, on the monotonic clock
   */
  log(failure: string, startedAt: number): void {
    if (this.context.runtime.clock.monotonic() - startedAt > LONGEST_FAILING_ROUND_MS) this.clear();
    if (failure === this.#logged) return;
    this.#logged = failure;
    this.context.log.warn(
      `This instance tries again to become the leader for ${quote(this.key)}, with pauses of up to ${formatDuration(BACKOFF.longestMs)}. ${failure}`,
    );
  }

  /** Counts a failed round that has ended. Returns the pause before the next one, in ms. */
  count(startedAt: number): number {
    const { clock, random } = this.context.runtime;
    const now = clock.monotonic();
    const roundMs = now - startedAt;
    if (roundMs > BACKOFF.longestMs) this.#quickInRow = 0;
    const pauseMs = BACKOFF.pauseMs(this.#quickInRow++, random);
    this.#inRow++;
    this.#worksAt = now + pauseMs + Math.max(SHORTEST_WORKING_ROUND_MS, 2 * roundMs);
    return pauseMs;
  }

  clear(): void {
    this.#inRow = 0;
    this.#quickInRow = 0;
    this.#logged = '';
  }
}
