import { NatsJetStreamServer, type NatsJetStreamContext } from '@nestjs-plugins/nestjs-nats-jetstream-transport';
import { Controller, Injectable } from '@nestjs/common';
import { Ctx, EventPattern, MessagePattern, Payload } from '@nestjs/microservices';
import { settings, work } from './common.js';
import { consume, LockedOrder, type Order } from './consumer.js';

const { queue } = settings;

@Injectable()
class Billing {
  @LockedOrder()
  async bill(order: Order): Promise<void> {
    await work(order.id);
  }
}

/** Follows the advice of the warning for transports whose messages the package can't settle. */
@Controller()
class Orders {
  constructor(private readonly billing: Billing) {}

  @EventPattern(`${queue}.ordered`)
  async ordered(@Payload() order: Order, @Ctx() { message }: NatsJetStreamContext): Promise<void> {
    try {
      await this.billing.bill(order);
      message.ack();
    } catch {
      message.nak(300);
    }
  }

  @MessagePattern(`${queue}.charge`)
  @LockedOrder('charge')
  async charge(@Payload() order: Order): Promise<string> {
    await work(order.id);
    return `charged ${order.id}`;
  }
}

@Controller()
class LockedOrders {
  @EventPattern(`${queue}.ordered`)
  @LockedOrder()
  async ordered(@Payload() order: Order, @Ctx() { message }: NatsJetStreamContext): Promise<void> {
    await work(order.id);
    message.ack();
  }
}

const server = new NatsJetStreamServer({
  connectionOptions: { servers: settings.brokerUrl, name: queue },
  consumerOptions: {
    durable: 'billing',
    deliverGroup: 'billing',
    deliverTo: 'billing',
    manualAck: true,
    maxAckPending: 1,
    ackWait: settings.locksHandler ? 300 : 3000,
  },
  streamConfig: { name: queue, subjects: [`${queue}.ordered`] },
});
await consume(
  settings.locksHandler ? { controllers: [LockedOrders] } : { controllers: [Orders], providers: [Billing] },
  server,
);
