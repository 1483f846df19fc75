import { Injectable, Logger } from '@nestjs/common';
import { Cron } from '@nestjs/schedule';
import { CurrentLock, fencedTransaction, Lock, ScheduledTime, WithLock } from 'nestjs-fenced-lock';
import { Pool } from 'pg';
import { BankService } from './bank.service.js';

const MONTHLY_FEE = 10;

@Injectable()
export class BillingService {
  private readonly logger = new Logger(BillingService.name);

  constructor(
    private readonly pool: Pool,
    private readonly bank: BankService,
  ) {}

  /**
   * The schedule starts this job on every instance, and the lock lets one of them run it. `catchUp` completes each
   * month that was interrupted or missed. The bank charges the fee to the card of each account.
   *
   * The shop stores no invoices. If you do, let the database say which are missing, as docs/billing.md shows.
   */
  @Cron('0 6 1 * *', { name: 'billing', timeZone: 'UTC' })
  @WithLock('job:billing', { catchUp: { within: '90d', times: 'all' } })
  async bill(@ScheduledTime() month?: Date, @CurrentLock() lock?: Lock): Promise<void> {
    if (!month) throw new Error('Pass the month when you call bill() yourself.');
    // The database refuses this run if a later one has already begun.
    const { rows } = await fencedTransaction(this.pool, lock, (tx) =>
      tx.query<{ id: string }>('SELECT id FROM accounts'),
    );
    const errors: unknown[] = [];
    for (const { id } of rows) {
      // Stops in a deploy, or if the lock is lost. Another instance then completes the run.
      lock?.assertHeld();
      // A repeated run starts from the beginning. The key keeps the bank from charging twice.
      const idempotencyKey = `${id} ${month.toISOString()}`;
      try {
        await this.bank.charge(id, MONTHLY_FEE, { idempotencyKey, signal: lock?.signal });
      } catch (error) {
        // One declined card must not keep the other accounts from being billed.
        this.logger.warn(`The charge of account ${id} has failed: ${String(error)}`);
        errors.push(error);
      }
    }
    // The run counts as failed, and the dashboard shows the class of this error, such as `CardDeclinedError`.
    if (errors.length > 0) throw errors[0];
    this.logger.log(`Billed ${rows.length} accounts`);
  }
}
