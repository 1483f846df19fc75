import { Controller, Logger, NotFoundException, Param, Post } from '@nestjs/common';
import { fencedTransaction, FencingToken, WithLock } from 'nestjs-fenced-lock';
import { Pool } from 'pg';
import { BankService } from './bank.service.js';

@Controller('rates')
export class RatesController {
  private readonly logger = new Logger(RatesController.name);

  constructor(
    private readonly pool: Pool,
    private readonly bank: BankService,
  ) {}

  /**
   * Copies an exchange rate from the bank into the database. If this process freezes in between until its lock has
   * expired, another instance can write a newer rate. The database then refuses the old one: `fencedTransaction` throws
   * StaleTokenError, and the response is 409.
   */
  @Post(':currency')
  @WithLock('rate:{0}', { wait: '20s' })
  async update(@Param('currency') currency: string, @FencingToken() token?: number): Promise<void> {
    const rate = await this.bank.exchangeRate(currency);
    const { rowCount } = await fencedTransaction(this.pool, { resource: `rate:${currency}`, token }, (tx) =>
      tx.query('UPDATE rates SET rate = $2 WHERE currency = $1', [currency, rate]),
    );
    if (rowCount === 0) throw new NotFoundException(`The shop has no rate for ${currency}.`);
    this.logger.log(`Set the rate of ${currency} to ${rate}`);
  }
}
