import { Body, Controller, Post } from '@nestjs/common';
import { IsInt, IsPositive, Matches } from 'class-validator';
import { TransfersService } from './transfers.service.js';

const ACCOUNT_ID = /^[\w-]{1,64}$/;

class TransferDto {
  @Matches(ACCOUNT_ID)
  readonly from!: string;

  @Matches(ACCOUNT_ID)
  readonly to!: string;

  @IsInt()
  @IsPositive()
  readonly amount!: number;
}

@Controller('transfers')
export class TransfersController {
  constructor(private readonly transfers: TransfersService) {}

  @Post()
  async transfer(@Body() { from, to, amount }: TransferDto): Promise<void> {
    await this.transfers.transfer(from, to, amount);
  }
}
