import { describeDataLoss } from '../../stores/support/data-loss.js';
import type { JobContext } from '../job.js';

/** What this instance knows of a record that the store has had. */
interface Sighting {
  /** The time of the first reply that has shown it. A read that was sent before can miss it. */
  readonly firstAt: number;
  /** When the last request that has shown it was sent. */
  readonly lastAt: number;
  /** It can't expire before this time. */
  readonly keptUntil: number;
}

/** Warns once for each loss. An older record is no proof of one, because an overtaken read or a wrong clock also gives it. */
export class DataLossWarning {
  readonly #sightings = new WeakMap<object, Sighting>();
  #warnedAt = Number.NEGATIVE_INFINITY;

  constructor(
    private readonly context: Pick<JobContext, 'log' | 'store'>,
    private readonly now: () => number,
  ) {}

  /** Must be called when a read has found the record of this job, or a write has stored it. */
  recordSeen(job: object, sentAt: number, keptUntil: number): void {
    const firstAt = this.#sightings.get(job)?.firstAt ?? this.now();
    this.#sightings.set(job, { firstAt, lastAt: sentAt, keptUntil });
  }

  /** Must be called when all servers have answered a read, and none has the record of this job. */
  recordMissing(job: object, sentAt: number): void {
    const sighting = this.#sightings.get(job);
    if (!sighting || sentAt <= sighting.firstAt) return;
    this.#sightings.delete(job);
    const isReported = sighting.lastAt <= this.#warnedAt;
    if (isReported || this.now() >= sighting.keptUntil) return;
    this.#warnedAt = this.now();
    void this.#warn(this.now() - sighting.lastAt);
  }

  /** One Redis reports a loss itself, together with its pause. */
  async #warn(seenAgoMs: number): Promise<void> {
    const { store, log } = this.context;
    if (store.reportDataLoss && (await store.reportDataLoss(seenAgoMs))) return;
    log.warn(describeDataLoss('the record of a scheduled job is gone.'));
  }
}
