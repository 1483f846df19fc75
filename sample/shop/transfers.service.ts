import { BadRequestException, ConflictException, Injectable, Logger, NotFoundException } from '@nestjs/common';
import { fencedTransaction, LockManager } from 'nestjs-fenced-lock';
import { Pool } from 'pg';
import { BankService } from './bank.service.js';

@Injectable()
export class TransfersService {
  private readonly logger = new Logger(TransfersService.name);

  constructor(
    private readonly locks: LockManager,
    private readonly pool: Pool,
    private readonly bank: BankService,
  ) {}

  /** Locks both accounts in one step, so transfers in opposite directions can't deadlock. */
  async transfer(from: string, to: string, amount: number): Promise<void> {
    if (from === to) throw new BadRequestException('A transfer needs two different accounts.');

    // With `onLost`, a committed transfer succeeds even if its lock was lost, so the client doesn't repeat it.
    await this.locks.withLock([`account:${from}`, `account:${to}`], { wait: '20s', onLost: 'ignore' }, async (lock) => {
      // The database refuses this transfer if its lock has expired and another one has begun.
      const { rows } = await fencedTransaction(this.pool, lock, (tx) =>
        tx.query<{ id: string; covered: boolean }>(
          'SELECT id, balance >= $3::numeric AS covered FROM accounts WHERE id IN ($1, $2)',
          [from, to, amount],
        ),
      );
      const sender = rows.find(({ id }) => id === from);
      const recipient = rows.find(({ id }) => id === to);
      if (!sender) throw new NotFoundException(`Account ${from} does not exist.`);
      if (!recipient) throw new NotFoundException(`Account ${to} does not exist.`);
      if (!sender.covered) throw new ConflictException(`Account ${from} has less than ${amount} €.`);

      await this.bank.checkForFraud(from, to, amount);

      await fencedTransaction(this.pool, lock, async (tx) => {
        await tx.query('UPDATE accounts SET balance = balance - $2 WHERE id = $1', [from, amount]);
        await tx.query('UPDATE accounts SET balance = balance + $2 WHERE id = $1', [to, amount]);
      });
      this.logger.log(`Transferred ${amount} € from ${from} to ${to}`);
    });
  }
}
