import { Injectable, Logger } from '@nestjs/common';
import { WithLock } from 'nestjs-fenced-lock';

export interface ChargeOptions {
  /** The bank ignores a second charge with the same key. */
  readonly idempotencyKey?: string;
  readonly signal?: AbortSignal | undefined;
}

/** Stands for the client of a bank's API. */
@Injectable()
export class BankService {
  private readonly logger = new Logger(BankService.name);

  async charge(customer: string, amount: number, _options?: ChargeOptions): Promise<void> {
    this.logger.log(`Charged ${customer} ${amount} €`);
  }

  async checkForFraud(from: string, to: string, amount: number): Promise<void> {
    this.logger.log(`Checked the transfer of ${amount} € from ${from} to ${to}`);
  }

  /** The bank accepts four of these requests at a time. */
  @WithLock('bank:rates', { slots: 4, wait: '10s' })
  async exchangeRate(currency: string): Promise<number> {
    this.logger.log(`Returned the exchange rate of ${currency}`);
    return 1.1;
  }
}
