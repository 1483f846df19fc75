import { Body, ConflictException, Controller, Param, ParseIntPipe, Post } from '@nestjs/common';
import { WithLock } from 'nestjs-fenced-lock';
import { Pool } from 'pg';
import { BankService } from '../shop/bank.service.js';
import { PRICE, PurchaseDto } from '../shop/tickets.controller.js';

/** Two endpoints of the shop without their protection, to show what goes wrong. Don't copy them. */
@Controller('demo/unprotected')
export class UnprotectedController {
  constructor(
    private readonly pool: Pool,
    private readonly bank: BankService,
  ) {}

  /** Has no lock, so every buyer sees a free ticket and pays. */
  @Post('tickets/:id/purchase')
  async purchase(@Param('id', ParseIntPipe) id: number, @Body() { buyer }: PurchaseDto): Promise<void> {
    const { rows } = await this.pool.query<{ buyer: string | null }>('SELECT buyer FROM tickets WHERE id = $1', [id]);
    if (rows[0]?.buyer !== null) throw new ConflictException(`Ticket ${id} is not for sale.`);

    await this.bank.charge(buyer, PRICE);

    const update = 'UPDATE tickets SET buyer = $2 WHERE id = $1 AND buyer IS NULL';
    const { rowCount } = await this.pool.query(update, [id, buyer]);
    if (rowCount === 0) throw new ConflictException(`Ticket ${id} was sold to another buyer.`);
  }

  /** Has the lock, but the database never sees its token. */
  @Post('rates/:currency')
  @WithLock('rate:{0}', { wait: '20s' })
  async updateRate(@Param('currency') currency: string): Promise<void> {
    const rate = await this.bank.exchangeRate(currency);
    await this.pool.query('UPDATE rates SET rate = $2 WHERE currency = $1', [currency, rate]);
  }
}
