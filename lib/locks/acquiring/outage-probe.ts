import { DeadlineTimer } from '../../common/deadline-timer.js';
import type { Runtime } from '../../common/runtime.js';
import type { HeldLock } from '../holding/held-lock.js';
import { isFailedAttempt, type FailedAttempt } from './acquirer.js';

type Outcome = HeldLock | FailedAttempt;

const PROBE_INTERVAL_MS = 100;
/** The request of another call waits behind at most this many requests of a wave. */
const MOST_UNANSWERED = 64;
/** While one shard is down and the others answer, its keys cause about 200 requests a second. */
const WAVE_INTERVAL_PER_CALL_MS = 5;

export interface ParkedCall {
  /** Returns its attempt, unless other calls go first. */
  askAgain(): Promise<Outcome> | undefined;
}

/** Whether the store has failed to decide. An overloaded connection works, and its refusal says when to ask again. */
export function isOutage(outcome: Outcome): boolean {
  return isFailedAttempt(outcome) && outcome.kind === 'unavailable' && outcome.backlogMs === undefined;
}

/**
 * Makes an outage cost the same however many keys wait. Their calls are parked here, and one at a time asks as the probe.
 * They take turns, because an outage may concern only some keys. When the store answers, a wave lets each of them ask
 * once, as fast as the answers arrive.
 */
export class OutageProbe {
  /** The call that has not asked for the longest time comes first. */
  readonly #parked = new Set<ParkedCall>();
  /** In the order in which they were sent. */
  readonly #unanswered = new Set<Promise<Outcome>>();
  readonly #timer: DeadlineTimer;
  #nextProbeAt = Number.NEGATIVE_INFINITY;
  #nextWaveAt = Number.POSITIVE_INFINITY;
  /** Until then, answers for other keys start no further wave. */
  #quietUntil = Number.NEGATIVE_INFINITY;
  #callsLeftInWave = 0;

  constructor(private readonly runtime: Pick<Runtime, 'clock' | 'timers'>) {
    this.#timer = new DeadlineTimer(runtime, () => this.#onTimer(), { keepAlive: true });
  }

  has(call: ParkedCall): boolean {
    return this.#parked.has(call);
  }

  park(call: ParkedCall): void {
    this.#parked.add(call);
    this.#schedule();
  }

  /** Must be called when a call asks for another reason, or ends. */
  remove(call: ParkedCall): void {
    if (this.#parked.size === 0 || !this.#parked.delete(call) || this.#parked.size > 0) return;
    this.#timer.cancel();
    this.#nextWaveAt = Number.POSITIVE_INFINITY;
    this.#callsLeftInWave = 0;
  }

  /** Must be called when the outage has probably ended. */
  startWave(): void {
    this.#startWaveAt(this.runtime.clock.monotonic());
  }

  /** Must be called when the store works for a key that is not parked. That key may be on another shard. */
  onOtherKeyAnswered(): void {
    this.#startWaveAt(this.#quietUntil);
  }

  #startWaveAt(time: number): void {
    if (this.#parked.size === 0) return;
    this.#nextWaveAt = Math.min(this.#nextWaveAt, time);
    this.#schedule();
  }

  get #canContinueWave(): boolean {
    return this.#callsLeftInWave > 0 && this.#unanswered.size < MOST_UNANSWERED;
  }

  /** Only the timer sends requests. So other code runs during a wave, even if the store answers without I/O. */
  #schedule(): void {
    if (this.#parked.size === 0) return;
    const now = this.runtime.clock.monotonic();
    this.#timer.schedule(this.#canContinueWave ? now : Math.max(now, Math.min(this.#nextProbeAt, this.#nextWaveAt)));
  }

  #onTimer(): void {
    const now = this.runtime.clock.monotonic();
    if (now >= this.#nextWaveAt) {
      this.#nextWaveAt = Number.POSITIVE_INFINITY;
      this.#quietUntil = now + this.#parked.size * WAVE_INTERVAL_PER_CALL_MS;
      this.#callsLeftInWave = this.#parked.size;
    }
    // A probe doesn't wait for the one before it, whose server may be silent.
    if (now >= this.#nextProbeAt) {
      this.#nextProbeAt = now + PROBE_INTERVAL_MS;
      this.#askNext();
    }
    while (this.#canContinueWave) this.#askNext();
    this.#schedule();
  }

  #askNext(): void {
    const [call] = this.#parked;
    if (this.#callsLeftInWave > 0) this.#callsLeftInWave--;
    if (!call) return;
    this.remove(call);
    const attempt = call.askAgain();
    if (!attempt) return;
    this.#unanswered.add(attempt);
    // The answer also counts if its call has given up by then.
    attempt.then(
      (outcome) =>
        isFailedAttempt(outcome) && outcome.kind === 'unavailable' ? this.#onFailure(attempt) : this.#onAnswer(attempt),
      () => this.#onFailure(attempt),
    );
  }

  #onFailure(attempt: Promise<Outcome>): void {
    this.#unanswered.delete(attempt);
    this.#schedule();
  }

  #onAnswer(attempt: Promise<Outcome>): void {
    // Earlier requests that this one has overtaken may hang at a silent server. They must not stop the wave.
    for (const earlier of this.#unanswered) {
      if (!this.#unanswered.has(attempt)) break;
      this.#unanswered.delete(earlier);
    }
    this.startWave();
  }
}
