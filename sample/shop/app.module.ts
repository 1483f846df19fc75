import { Logger, Module, ValidationPipe } from '@nestjs/common';
import { APP_PIPE } from '@nestjs/core';
import { ScheduleModule } from '@nestjs/schedule';
import { DistributedLockModule } from 'nestjs-fenced-lock';
import { Pool } from 'pg';
import { BankFeedService } from './bank-feed.service.js';
import { BankService } from './bank.service.js';
import { BillingService } from './billing.service.js';
import { RatesController } from './rates.controller.js';
import { TicketsController } from './tickets.controller.js';
import { TransfersController } from './transfers.controller.js';
import { TransfersService } from './transfers.service.js';

@Module({
  imports: [
    ScheduleModule.forRoot(),
    DistributedLockModule.forRoot({ nodes: [process.env.REDIS_URL ?? 'redis://localhost:6379'] }),
  ],
  controllers: [TicketsController, TransfersController, RatesController],
  providers: [
    BankFeedService,
    BankService,
    BillingService,
    TransfersService,
    { provide: Pool, useFactory: connectDatabase },
    { provide: APP_PIPE, useValue: new ValidationPipe({ forbidUnknownValues: true }) },
  ],
})
export class AppModule {}

function connectDatabase(): Pool {
  const pool = new Pool({ connectionString: process.env.DATABASE_URL });
  // Without this listener, a lost database connection would end the process.
  return pool.on('error', (error) => new Logger('Database').warn(error.message));
}
