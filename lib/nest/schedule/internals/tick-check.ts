import { patch } from '../../../common/patch.js';
import { findTickScope } from '../../../jobs/job.js';
import { RUNS_WITHOUT_TICK, type CronJob } from './cron-job.js';

export const UNOBSERVED_METHODS =
  'A locked `@Interval` method can run on each instance in turn, and missed runs are neither reported nor caught up.';

const SCHEDULER = '@nestjs/schedule';
/** Each of the two can wrap the callback of a job. */
const SCHEDULER_OR_CRON = '`cron` or @nestjs/schedule';

/**
 * Checks the patches of the scheduler by their effect, for one `@Cron` or `@Interval` method: when the scheduler calls the
 * method, its tick must have arrived.
 */
export class TickCheck {
  /**
   * - `unchecked`: the method has `@Timeout`, or its entry is not known for sure.
   * - `hidden`: the method has no entry in the tables of the scheduler.
   * - `interval`: each call needs a tick.
   * - `cron`: only the calls for a scheduled time need one, because the application can fire the job too.
   */
  private kind: 'unchecked' | 'hidden' | 'interval' | 'cron' = 'unchecked';
  /** Set while the tick of a cron job is on its way to the method: the package that has it. */
  private carrier: string | undefined;

  constructor(private readonly warn: (packageName: string, effect: string) => void) {}

  foundNoEntry(): void {
    this.kind = 'hidden';
  }

  foundInterval(): void {
    this.kind = 'interval';
  }

  foundCronEntry(entry: { target: (...args: unknown[]) => unknown }): void {
    this.kind = 'cron';
    patch(entry, 'target', (target, ...args) => {
      if (hasTick()) this.carrier = SCHEDULER;
      return target(...args);
    });
  }

  /** Must be called before `observeCronJob`, so that this patch runs with the tick. */
  foundCronJob(job: CronJob): void {
    patch(job, 'fireOnTick', (fireOnTick, ...args) => {
      this.carrier = hasTick() ? SCHEDULER_OR_CRON : undefined;
      return fireOnTick(...args);
    });
  }

  methodCalled(): void {
    const { kind, carrier } = this;
    this.carrier = undefined;
    if (kind === 'hidden' || (kind === 'interval' && !hasTick())) this.warn(SCHEDULER, UNOBSERVED_METHODS);
    else if (carrier && !hasTick()) this.warn(carrier, RUNS_WITHOUT_TICK);
  }
}

function hasTick(): boolean {
  return findTickScope() !== undefined;
}
