import 'reflect-metadata';
import { BullModule, Processor, WorkerHost } from '@nestjs/bullmq';
import { Controller, Injectable, Module, Param, Post, Query, Res } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { EventEmitter2, EventEmitterModule, OnEvent } from '@nestjs/event-emitter';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import type { Job } from 'bullmq';
import { DistributedLockModule, ScheduledTime, WithLock } from 'nestjs-fenced-lock';
import type { ServerResponse } from 'node:http';
import { setTimeout as sleep } from 'node:timers/promises';
import pg from 'pg';

// An application without any code for deployments. Arguments: the port of Redis, and the URL of the ledger.
const [port, ledgerUrl] = process.argv.slice(2);
const connection = { host: '127.0.0.1', port: Number(port) };

/** Closes in the first hook, as Prisma services usually do. Its table has no unique index, so doubled work shows. */
@Injectable()
class Ledger {
  private readonly pool = new pg.Pool({ connectionString: ledgerUrl, max: 3 });

  async write(kind: string, id: string | number) {
    await sleep(60);
    await this.pool.query('INSERT INTO ledger VALUES ($1, $2)', [kind, id]);
  }

  onModuleDestroy() {
    return this.pool.end();
  }
}

@Injectable()
class Billing {
  constructor(private readonly ledger: Ledger) {}

  @Cron('* * * * * *')
  @WithLock('job:billing', { wait: '1m' })
  async bill(@ScheduledTime() time?: Date) {
    const run = Number(time);
    await this.ledger.write('run', run);
    for (let customer = 0; customer < 5; customer++) await this.invoice(customer, run);
  }

  @WithLock('customer:{0}', { wait: '1m' })
  async invoice(customer: number, run: number) {
    await this.ledger.write('invoice', `${run} ${customer}`);
  }
}

@Processor('orders', { concurrency: 2, autorun: false })
class Orders extends WorkerHost {
  constructor(
    private readonly ledger: Ledger,
    private readonly events: EventEmitter2,
  ) {
    super();
  }

  @WithLock('customer:{0.data.customer}', { wait: '1m' })
  async process({ data }: Job) {
    await this.ledger.write('order', data.id);
    this.events.emit('ordered', data);
  }

  @OnEvent('ordered')
  @WithLock('customer:{0.customer}', { wait: '1m' })
  async ship({ id }: { id: number }) {
    await this.ledger.write('shipment', id);
  }
}

@Controller()
class Webhooks {
  constructor(private readonly ledger: Ledger) {}

  @Post(':id')
  @WithLock('webhook:{0}', { once: 'process', rememberFor: '1d', wait: '1m' })
  async receive(
    @Param('id') id: string,
    @Query('fail') fail: string,
    @Res({ passthrough: true }) response: ServerResponse,
  ) {
    if (fail === 'true') response.statusCode = 500;
    else await this.ledger.write('webhook', id);
  }
}

@Module({
  imports: [
    ScheduleModule.forRoot(),
    EventEmitterModule.forRoot(),
    BullModule.forRoot({ connection }),
    BullModule.registerQueue({ name: 'orders' }),
    // The test expects that no work is aborted, however busy the machine is.
    DistributedLockModule.forRoot({ nodes: [connection], shutdownTimeout: '1m' }),
  ],
  controllers: [Webhooks],
  providers: [Ledger, Billing, Orders],
})
class ShopModule {}

const app = await NestFactory.create(ShopModule, { logger: ['error', 'warn'] });
app.enableShutdownHooks();
await app.listen(0, '127.0.0.1');
// Nest subscribes event handlers only after it has created the worker.
void app.get(Orders).worker.run();
process.send!({ url: await app.getUrl() });
