import { formatDuration } from '../../common/format-duration.js';
import { hasFakeTimers, type Runtime } from '../../common/runtime.js';

/** The shortest time between two runs of a cron job. A lower value would also report clocks that NTP keeps in sync. */
const MAX_OFFSET_MS = 1000;
const MINUTE_MS = 60_000;

/** Compares the wall clock of this process with the clock of one server, and warns if scheduled jobs can suffer. */
export class ServerClock {
  /** The time of the server minus the monotonic clock. So `offsetMs` is right again once the wall clock is corrected. */
  #epochMs: number | undefined;
  #isOff = false;

  constructor(
    private readonly server: string,
    private readonly runtime: Runtime,
    private readonly log: (message: string) => void,
  ) {}

  /** Whether the server has told its time. */
  get isKnown(): boolean {
    return this.#epochMs !== undefined;
  }

  /** How far the server is ahead of this process, in ms. Negative: behind. Undefined while the time of the server is unknown. */
  get offsetMs(): number | undefined {
    const { clock } = this.runtime;
    return this.#epochMs === undefined ? undefined : Math.round(clock.monotonic() + this.#epochMs - clock.wall());
  }

  /** What to add to the wall clock of this process: 0 unless the clocks differ by more than a second. */
  get correctionMs(): number {
    return this.#isOff ? this.offsetMs! : 0;
  }

  /** Call this when a request for the server's time is sent. Call the returned function with the reply, in ms since 1970. */
  requestSent(): (serverMs: number) => void {
    const { clock } = this.runtime;
    const sentAt = clock.monotonic();
    return (serverMs) => {
      if (hasFakeTimers(this.runtime)) return;
      const now = clock.monotonic();
      // The server has read its clock between the request and the reply, most likely in the middle.
      const errorMs = (now - sentAt) / 2;
      const epochMs = serverMs + errorMs - now;
      // A reply that is read late, as after a blocked event loop, is too vague to replace an earlier one that it fits.
      if (errorMs > MAX_OFFSET_MS / 4 && Math.abs(epochMs - (this.#epochMs ?? Number.NaN)) <= errorMs) return;
      this.#epochMs = epochMs;
      const offsetMs = this.offsetMs!;
      if (Math.abs(offsetMs) + errorMs <= MAX_OFFSET_MS) this.#isOff = false;
      if (this.#isOff || Math.abs(offsetMs) - errorMs <= MAX_OFFSET_MS) return;
      this.#isOff = true;
      this.log(
        `${describeOffset(offsetMs, this.server)} ` +
          'Scheduled jobs can start too early or too late by this time, and frequent ones can run twice if clocks differ by an hour or more. Synchronize both machines with NTP.',
      );
    };
  }
}

function describeOffset(offsetMs: number, server: string): string {
  const unitMs = Math.abs(offsetMs) > 2 * MINUTE_MS ? MINUTE_MS : 1000;
  const difference = formatDuration(Math.round(Math.abs(offsetMs) / unitMs) * unitMs);
  return `The clock of this machine is ${difference} ${offsetMs < 0 ? 'ahead of' : 'behind'} the clock of ${server}.`;
}

/** Returns a sentence for the `clockCorrection()` of a store, or undefined if the clocks are the same. */
export function describeClockProblem(correctionMs = 0): string | undefined {
  if (Math.abs(correctionMs) <= MAX_OFFSET_MS) return undefined;
  return `${describeOffset(correctionMs, 'the lock store')} Synchronize the clocks with NTP.`;
}

/** Returns the offset with the smallest amount: one server with the same time is enough to trust the own clock. */
export function smallestOffset(offsets: readonly number[]): number {
  return offsets.reduce((one, other) => (Math.abs(other) < Math.abs(one) ? other : one), offsets[0] ?? 0);
}
