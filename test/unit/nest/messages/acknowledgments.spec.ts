import { describe, expect, it } from '@jest/globals';
import { Controller } from '@nestjs/common';
import { EventPattern, Payload } from '@nestjs/microservices';
import { WithLock } from 'nestjs-fenced-lock';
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
}

/** A shutdown ends the pause before a requeue, and waits until each event is settled. */
async function outcomesOf(pattern: string, order: object): Promise<string[]> {
  const { app, channel } = await startConsumer(Orders);
  await channel.deliver(pattern, order);
  await app.close();
  return channel.outcomes;
}

describe('An event from RabbitMQ', () => {
  it('goes back to its queue after a refusal also with the server of Nest 10', async () => {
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
});
