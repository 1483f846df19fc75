import 'reflect-metadata';
import { AmqpServer } from '@getlarge/nestjs-tools-amqp-transport';
import { Controller } from '@nestjs/common';
import { Ctx, EventPattern, MessagePattern, Payload, type RmqContext } from '@nestjs/microservices';
import { settings, work } from './common.js';
import { consume, LockedOrder, type Order } from './consumer.js';

@Controller()
class Orders {
  @EventPattern('ordered')
  @LockedOrder()
  async ordered(@Payload() order: Order, @Ctx() context: RmqContext): Promise<void> {
    await work(order.id);
    context.getChannelRef().ack(context.getMessage());
  }

  @MessagePattern('charge')
  @LockedOrder('charge')
  async charge(@Payload() order: Order, @Ctx() context: RmqContext): Promise<string> {
    await work(order.id).finally(() => context.getChannelRef().ack(context.getMessage()));
    return `charged ${order.id}`;
  }
}

const options = { urls: [settings.brokerUrl], queue: settings.queue, noAck: false, prefetchCount: 1 };
await consume({ controllers: [Orders] }, new AmqpServer({ ...options, queueOptions: { durable: true } }));
