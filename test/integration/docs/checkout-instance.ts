/** One instance of the shop in docs/checkout.md, with the routes and the provider's client that the page leaves to its reader. */
import 'reflect-metadata';
import { Controller, Headers, Inject, Param, ParseIntPipe, Post } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { DistributedLockModule } from 'nestjs-fenced-lock';
import { Pool } from 'pg';

const { SeatsService, CheckoutService, PaymentProvider } = await import(process.env.EXAMPLE_FILE!);

@Controller('customers/:customer/seats/:seat')
class SeatsController {
  constructor(
    @Inject(SeatsService) private readonly seats: { reserve(customer: number, seat: number): Promise<object> },
    @Inject(CheckoutService) private readonly checkout: {
      pay(customer: number, seat: number, key: string): Promise<object>;
    },
  ) {}

  @Post('reserve')
  reserve(
    @Param('customer', ParseIntPipe) customer: number,
    @Param('seat', ParseIntPipe) seat: number,
  ): Promise<object> {
    return this.seats.reserve(customer, seat);
  }

  @Post('pay')
  pay(
    @Param('customer', ParseIntPipe) customer: number,
    @Param('seat', ParseIntPipe) seat: number,
    @Headers('idempotency-key') key: string,
  ): Promise<object> {
    return this.checkout.pay(customer, seat, key);
  }
}

async function charge(_customer: number, _seat: number, idempotencyKey: string): Promise<boolean> {
  const { status } = await fetch(`${process.env.PROVIDER_URL}/${idempotencyKey}`, { method: 'POST' });
  if (status >= 500) throw new Error(`The provider has answered ${status}.`);
  return status === 200;
}

const application = {
  module: class Application {},
  // Shorter than the default, because the test waits for the lock of a killed instance.
  imports: [DistributedLockModule.forRoot({ nodes: [process.env.REDIS_URL!], defaults: { ttl: 4 } })],
  providers: [
    SeatsService,
    CheckoutService,
    { provide: PaymentProvider, useValue: { charge } },
    { provide: Pool, useValue: new Pool({ connectionString: process.env.DATABASE_URL }).on('error', console.error) },
  ],
  controllers: [SeatsController],
};
const app = await NestFactory.create(application, { logger: ['error'] });
await app.listen(0, '127.0.0.1');
process.send!(await app.getUrl());
