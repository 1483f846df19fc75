import { describe, expect, it } from '@jest/globals';
import { Controller } from '@nestjs/common';
import { EventPattern, Payload } from '@nestjs/microservices';
import { LockManager, WithLock } from 'nestjs-fenced-lock';
import { eventually } from '../../../support/eventually.js';
import { startConsumer } from './rabbitmq-server.js';

@Controller()
class Orders {
  @EventPattern('ordered')
  @WithLock('order:{0.id}')
  async bill(@Payload() _order: object): Promise<void> {}

  @EventPattern('paid')
  @WithLock('order:{0.id}')
  async ship(@Payload() _order: object): Promise<void> {}

  @EventPattern('paid')
  @WithLock('order:{0.earlierId}')
  async merge(@Payload() _order: object): Promise<void> {}

  @EventPattern('by function')
  @WithLock((order: { key: string }) => order.key)
  async byFunction(@Payload() _order: object): Promise<void> {}

  @EventPattern('by payload')
  @WithLock('order:{0}')
  async byPayload(@Payload() _id: unknown): Promise<void> {}

  @EventPattern('by property')
  @WithLock('region:{this.region}')
  async byProperty(@Payload() _order: object): Promise<void> {}

  @EventPattern('confirmed')
  @WithLock('order:{0.id}', { once: 'confirm', rememberFor: '1d' })
  async confirm(@Payload() _order: object): Promise<void> {}

  @EventPattern('cancelled')
  @WithLock('order:{0.id}', { onBusy: 'skip' })
  async notify(@Payload() _order: object): Promise<void> {}

  @EventPattern('cancelled')
  @WithLock('refunds')
  async refund(@Payload() _order: object): Promise<void> {
    throw new Error('The bank is down.');
  }
}

/** A shutdown ends the pause before a requeue, and waits until each event is settled. */
async function outcomesOf(pattern: string, order: object): Promise<string[]> {
  const { app, channel } = await startConsumer(Orders);
  await channel.deliver(pattern, order);
  await app.close();
  return channel.outcomes;
}

describe('An event from RabbitMQ', () => {
  it('goes back to its queue after a refusal', async () => {
    expect(await outcomesOf('ordered', { id: 'taken' })).toEqual(['requeued']);
  });

  it.each([{ id: 'taken' }, { earlierId: 'taken' }])(
    'goes back to its queue if one handler finds no key in it, and the key of another is busy (%j)',
    async (order) => {
      expect(await outcomesOf('paid', order)).toEqual(['requeued']);
    },
  );

  it('is discarded if no handler finds a key in it', async () => {
    expect(await outcomesOf('paid', {})).toEqual(['discarded']);
  });

  it('is discarded if a key function finds no key in it', async () => {
    expect(await outcomesOf('by function', {})).toEqual(['discarded']);
  });

  it('goes back to its queue if the key lacks a property of the instance, which is no fault of the event', async () => {
    const { channel } = await startConsumer(Orders);
    await channel.deliver('by property', {});
    await eventually(() => expect(channel.outcomes).toEqual(['requeued']));
  });

  it('is not acknowledged for a skipped handler if another one has failed', async () => {
    expect(await outcomesOf('cancelled', { id: 'taken' })).toEqual([]);
  });

  it('is acknowledged if its work is done, so that it does not come back without end', async () => {
    const { app, channel } = await startConsumer(Orders);
    await app.get(LockManager).withLock('order:1', { once: 'confirm', rememberFor: '1d' }, () => undefined);
    await channel.deliver('confirmed', { id: 1 });
    await app.close();
    expect(channel.outcomes).toEqual(['acknowledged']);
  });

  it('is discarded if its whole payload should be the key, but is no text', async () => {
    expect(await outcomesOf('by payload', {})).toEqual(['discarded']);
  });
});
