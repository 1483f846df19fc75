import { RabbitMQModule, RabbitRPC, RabbitSubscribe } from '@golevelup/nestjs-rabbitmq';
import { Injectable } from '@nestjs/common';
import { settings, work } from './common.js';
import { consume, LockedOrder, type Order } from './consumer.js';

const from = (queue: string) => ({ exchange: 'amq.direct', routingKey: queue, queue });

@Injectable()
class Orders {
  @RabbitSubscribe(from(settings.queue))
  @LockedOrder()
  async ordered(order: Order): Promise<void> {
    await work(order.id);
  }

  @RabbitRPC(from(`${settings.queue}-requests`))
  @LockedOrder('charge')
  async charge(order: Order): Promise<string> {
    await work(order.id);
    return `charged ${order.id}`;
  }
}

await consume({
  imports: [RabbitMQModule.forRoot({ uri: settings.brokerUrl, prefetchCount: 1 })],
  providers: [Orders],
});
