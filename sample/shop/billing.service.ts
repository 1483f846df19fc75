import { Injectable, Logger } from '@nestjs/common';
import { Cron } from '@nestjs/schedule';
import { CurrentLock, fencedTransaction, Lock, LockSignal, ScheduledTime, WithLock } from 'nestjs-fenced-lock';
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
  async bill(
    @ScheduledTime() month?: Date,
    @CurrentLock() lock?: Lock,
    @LockSignal() signal?: AbortSignal,
  ): Promise<void> {
    if (!month) throw new Error('Pass the month when you call bill() yourself.');
    // The database refuses this run if a later one has already begun.
    const { rows } = await fencedTransaction(this.pool, lock, (tx) =>
      tx.query<{ id: string }>('SELECT id FROM accounts'),
    );
    for (const { id } of rows) {
      // Stops if the lock is lost, because another instance can run the job then.
      signal?.throwIfAborted();
      // A repeated run starts from the beginning. The key keeps the bank from charging twice.
      await this.bank.charge(id, MONTHLY_FEE, { idempotencyKey: `${id} ${month.toISOString()}`, signal });
    }
    this.logger.log(`Billed ${rows.length} accounts`);
  }
}
