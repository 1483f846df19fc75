import { formatEnd } from '../../../common/errors.js';
import type { Clock } from '../../../common/runtime.js';

/** Each reply gives a slightly different end of the same quarantine, because replies take time. */
const TOLERANCE_MS = 2000;

/** Logs each quarantine of the nodes of one store once. Those that are found at startup share one line. */
export class QuarantineLog {
  /** When the last known quarantine of each node ends, on the monotonic clock. */
  readonly #ends = new Map<string, number>();
  #isStarting = true;

  constructor(
    private readonly clock: Clock,
    private readonly log: (message: string) => void,
  ) {}

  /** Must be called for each reply that says that the node is in quarantine. */
  found(node: string, remainingMs: number): void {
    const endsAt = this.clock.monotonic() + remainingMs;
    if (endsAt <= (this.#ends.get(node) ?? Number.NEGATIVE_INFINITY) + TOLERANCE_MS) return;
    this.#ends.set(node, endsAt);
    if (!this.#isStarting) this.#report([node]);
  }

  /** Must be called when the nodes have answered their first request, or have had the time for it. */
  endStartup(): void {
    this.#isStarting = false;
    if (this.#ends.size > 0) this.#report([...this.#ends.keys()].sort());
  }

  #report(nodes: readonly string[]): void {
    const endsAt = Math.max(...nodes.map((node) => this.#ends.get(node)!));
    const end = formatEnd(this.clock.wall() + endsAt - this.clock.monotonic());
    const [subject, refusal] =
      nodes.length === 1
        ? [`Redis node ${nodes.join()} has`, 'It grants none']
        : [`The Redis nodes ${nodes.join(', ')} have`, 'These nodes grant none'];
    this.log(
      `${subject} started without data, and may have forgotten locks. ${refusal} until they have expired, at ${end}. ` +
        "Nothing has to be repaired, but don't restart another node before that.",
    );
  }
}
