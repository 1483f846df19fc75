import 'reflect-metadata';
import { Injectable, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { connect } from 'amqplib';
import { DistributedLockModule, MemoryStore, WithLock } from 'nestjs-fenced-lock';
import { setTimeout } from 'node:timers/promises';

// A consumer that Nest doesn't stop, and that also acknowledges after an error. Arguments: the URL and the queue.
const [url, queue] = process.argv.slice(2) as [string, string];

@Injectable()
class Billing {
  @WithLock('order:{0}')
  async bill(id: string): Promise<void> {
    // The calls end at different times, so some arrive while the shutdown waits for others.
    await setTimeout(20 + (Number(id) % 4) * 40);
    console.log(`billed ${id}`);
  }
}

@Module({ imports: [DistributedLockModule.forRoot({ store: new MemoryStore() })], providers: [Billing] })
class AppModule {}

const app = await NestFactory.createApplicationContext(AppModule, { logger: ['error', 'warn'] });
app.enableShutdownHooks();
const channel = await (await connect(url)).createChannel();
await channel.prefetch(4);
await channel.consume(queue, (message) => {
  void app
    .get(Billing)
    .bill(String(message!.content))
    .catch((error: unknown) => console.log(`dropped ${String(error)}`))
    .then(() => channel.ack(message!));
});
