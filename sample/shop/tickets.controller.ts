import {
  Body,
  ConflictException,
  Controller,
  Logger,
  NotFoundException,
  Param,
  ParseIntPipe,
  Post,
} from '@nestjs/common';
import { IsString, Matches, NotContains } from 'class-validator';
import { WithLock } from 'nestjs-fenced-lock';
import { Pool } from 'pg';
import { BankService } from './bank.service.js';

export const PRICE = 50;

export class PurchaseDto {
  @IsString()
  @Matches(/\S/, { message: 'buyer must not be empty' })
  @NotContains('\0') // PostgreSQL would refuse this character, after the buyer has paid.
  readonly buyer!: string;
}

interface Ticket {
  readonly id: number;
  readonly buyer: string | null;
}

@Controller('tickets')
export class TicketsController {
  private readonly logger = new Logger(TicketsController.name);

  constructor(
    private readonly pool: Pool,
    private readonly bank: BankService,
  ) {}

  /**
   * Serves one buyer of a ticket at a time. Meanwhile, other buyers get 409 with Retry-After and are not charged.
   * With `onLost`, a saved sale succeeds even if its lock was lost. That is safe because the update has a condition.
   */
  @Post(':id/purchase')
  @WithLock('ticket:{0}', { onLost: 'ignore' })
  async purchase(@Param('id', ParseIntPipe) id: number, @Body() { buyer }: PurchaseDto): Promise<Ticket> {
    const { rows } = await this.pool.query<Ticket>('SELECT * FROM tickets WHERE id = $1::bigint', [id]);
    if (!rows[0]) throw new NotFoundException(`Ticket ${id} does not exist.`);
    if (rows[0].buyer !== null) throw new ConflictException(`Ticket ${id} is not for sale.`);

    // If this process crashes before the update, the buyer can repeat the request without paying again.
    // If another buyer is faster then, the first one needs a refund, which only the bank's records show.
    await this.bank.charge(buyer, PRICE, { idempotencyKey: `ticket:${id}:${buyer}` });

    const update = 'UPDATE tickets SET buyer = $2 WHERE id = $1 AND buyer IS NULL';
    const { rowCount } = await this.pool.query(update, [id, buyer]);
    // Happens only if the lock was lost, for example in a freeze. The buyer needs a refund then.
    if (rowCount === 0) throw new ConflictException(`Ticket ${id} was sold to another buyer.`);
    this.logger.log(`Sold ticket ${id} to ${buyer}`);
    return { id, buyer };
  }
}
