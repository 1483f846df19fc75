import { slotKeys } from '../../common/lock-key.js';
import { pause } from '../../common/promises.js';
import { systemRuntime } from '../../common/runtime.js';
import type { LockManager } from '../../manager/lock-manager.js';
import type { QueueJob } from './postponement.js';

/** The pause between two looks at a key grows by a quarter, so the key is idle for about a fifth of a job at most. */
const FIRST_PAUSE_MS = 20;
const PAUSE_GROWTH = 1.25;
const LONGEST_PAUSE_MS = 1000;
/**
 * A key that stays free after a promotion has two explanations: the job was very short, or all workers are busy. In the
 * second case, further jobs would only collide with it. So the next one waits for this number of looks.
 */
const FREE_LOOKS = 3;

type PromotableJob = Pick<QueueJob, 'promote'>;

/** The jobs that this process has postponed because of one key. */
interface Line {
  /** Oldest first. `dueAt` is when the queue starts the job by itself, on the monotonic clock. */
  jobs: { readonly job: PromotableJob; readonly dueAt: number }[];
  pauseMs: number;
  /** How often the key was free since the last promotion. */
  freeLooks: number;
}

/**
 * Ends the delay of a postponed job when its key is free, one job for each release. This only saves time: if it fails,
 * or if the process ends, the queue starts the job after its delay.
 */
export class PostponedQueueJobs {
  readonly #lines = new Map<string, Line>();

  constructor(private readonly manager: LockManager) {}

  add(key: string, job: PromotableJob, delayMs: number, slots = 1): void {
    if (!job.promote) return;
    const entry = { job, dueAt: systemRuntime.clock.monotonic() + delayMs };
    const existing = this.#lines.get(key);
    if (existing) return void existing.jobs.push(entry);
    const line: Line = { jobs: [entry], pauseMs: FIRST_PAUSE_MS, freeLooks: FREE_LOOKS };
    this.#lines.set(key, line);
    void this.#watch(key, line, slotKeys(key, slots));
  }

  /**
   * Call this when a job of this process has released the key, or one of its slots.
   * @param keptForMs how long its `minHold` still lasts
   */
  onReleased(key: string, keptForMs = 0): void {
    const line = this.#lines.get(key);
    if (!line) return;
    if (keptForMs <= 0) return void promoteFirst(line);
    const onFree = (): void => {
      if (!this.manager.context.shutdown.hasStarted) this.onReleased(key);
    };
    systemRuntime.timers.start(onFree, Math.ceil(keptForMs));
  }

  /**
   * Notices the releases of other holders. Stores announce these only to calls that wait for the lock themselves. Each
   * look is at the next slot, so many slots cost no more requests than one key.
   */
  async #watch(key: string, line: Line, slots: readonly string[]): Promise<void> {
    for (let look = 0; line.jobs.length > 0 && !this.manager.context.shutdown.hasStarted; look++) {
      await pause(systemRuntime, line.pauseMs, undefined, true);
      const now = systemRuntime.clock.monotonic();
      line.jobs = line.jobs.filter(({ dueAt }) => dueAt > now);
      line.pauseMs = Math.min(LONGEST_PAUSE_MS, line.pauseMs * PAUSE_GROWTH);
      if (line.jobs.length === 0) continue;
      const isLocked = await this.manager.isLocked(slots[look % slots.length]!).catch(() => true);
      if (isLocked) line.freeLooks = FREE_LOOKS;
      else if (++line.freeLooks >= FREE_LOOKS) await promoteFirst(line);
    }
    this.#lines.delete(key);
  }
}

async function promoteFirst(line: Line): Promise<void> {
  line.pauseMs = FIRST_PAUSE_MS;
  line.freeLooks = 0;
  for (let first = line.jobs.shift(); first; first = line.jobs.shift()) {
    // A job that was due may have run and failed since, and then its delay is its `backoff`.
    if (first.dueAt <= systemRuntime.clock.monotonic()) continue;
    try {
      return await first.job.promote!();
    } catch {
      // The job is not delayed any more, for example because someone has removed it.
    }
  }
}
