import { describe, expect, it } from '@jest/globals';
import { Catch, Controller, UseFilters, type ArgumentsHost } from '@nestjs/common';
import { Ctx, EventPattern, Payload, Transport, type RmqContext } from '@nestjs/microservices';
import { Test } from '@nestjs/testing';
import { connect } from 'amqplib';
import { DistributedLockModule, LockBusyError, LockManager, MemoryStore, WithLock } from 'nestjs-fenced-lock';
import { randomUUID } from 'node:crypto';
import { EMPTY } from 'rxjs';
import { eventually } from '../../support/eventually.js';
import { onTestFinished } from '../../support/on-test-finished.js';

interface Order {
  readonly id: string;
}

@Catch(LockBusyError)
class ToDeadLetters {
  catch(_: unknown, host: ArgumentsHost): unknown {
    const context = host.switchToRpc().getContext<RmqContext>();
    context.getChannelRef().nack(context.getMessage(), false, false);
    return EMPTY;
  }
}

@Controller()
class Orders {
  readonly handled: string[] = [];

  constructor(private readonly locks: LockManager) {}

  @EventPattern('plain')
  @WithLock('order:{0.id}')
  async plain(@Payload() order: Order, @Ctx() context: any): Promise<void> {
    this.handle(order, context);
  }

  @EventPattern('service')
  async service(@Payload() order: Order, @Ctx() context: any): Promise<void> {
    await this.locks.withLock(`order:${order.id}`, () => this.handle(order, context));
  }

  @EventPattern('skip')
  @WithLock('order:{0.id}', { onBusy: 'skip', once: 'bill' })
  async skip(@Payload() order: Order, @Ctx() context: any): Promise<void> {
    this.handle(order, context);
  }

  @EventPattern('filtered')
  @UseFilters(ToDeadLetters)
  @WithLock('order:{0.id}')
  async filtered(@Payload() order: Order, @Ctx() context: any): Promise<void> {
    this.handle(order, context);
  }

  @EventPattern('late')
  @WithLock('order:{0.id}')
  async late(@Payload() order: Order, @Ctx() context: any): Promise<void> {
    this.handled.push(order.id);
    setTimeout(() => context.getChannelRef().ack(context.getMessage()), 300);
  }

  private handle({ id }: Order, context: RmqContext): void {
    this.handled.push(id);
    context.getChannelRef().ack(context.getMessage());
  }
}

/** These tests share the broker of another file, because its start takes long. */
export function describeAcknowledgments(url: () => string): void {
  /** The consumer gets one message at a time, so one that is never settled stops it. */
  async function start() {
    const [queue, deadLetters] = [randomUUID(), randomUUID()];
    const queueOptions = { deadLetterExchange: '', deadLetterRoutingKey: deadLetters };
    const connection = await connect(url());
    onTestFinished(() => connection.close());
    const channel = await connection.createChannel();
    await channel.assertQueue(deadLetters);
    const store = new MemoryStore();
    const imports = [DistributedLockModule.forRoot({ store })];
    const module = await Test.createTestingModule({ imports, controllers: [Orders] }).compile();
    const options = { urls: [url()], queue, queueOptions, noAck: false, prefetchCount: 1 };
    const app = module.createNestMicroservice({ transport: Transport.RMQ, options });
    const warnings: string[] = [];
    const warn = (message: unknown): void =>
      void (/message|event/.test(String(message)) && warnings.push(String(message)));
    app.useLogger({ log: () => {}, warn, error: warn });
    await app.listen();
    onTestFinished(() => app.close());
    const refusals: unknown[] = [];
    app.get(LockManager).on('busy', (event) => refusals.push(event));
    return {
      ...{ app, warnings, refusals, handled: app.get(Orders).handled },
      taken: await new LockManager(store).acquire('order:taken'),
      emit: (pattern: string, ...ids: (string | undefined)[]) =>
        ids.map((id) => channel.sendToQueue(queue, Buffer.from(JSON.stringify({ pattern, data: { id } })))),
      expectLeft: async (waiting: number, dead: number) => {
        await app.close();
        const count = async (name: string) => (await channel.checkQueue(name)).messageCount;
        await eventually(async () => expect([await count(queue), await count(deadLetters)]).toEqual([waiting, dead]));
      },
    };
  }

  describe('A consumer of RabbitMQ with manual acknowledgments', () => {
    it.each(['plain', 'service'])('gets a refused event again after a pause (%s)', async (pattern) => {
      const { emit, taken, refusals, handled, warnings, expectLeft } = await start();
      const startedAt = performance.now();
      emit(pattern, 'taken', 'free');
      await eventually(() => expect(refusals.length).toBeGreaterThanOrEqual(2));
      expect(performance.now() - startedAt).toBeGreaterThan(240);
      await taken.release();
      await eventually(() => expect(handled).toEqual(['taken', 'free']));
      await expectLeft(0, 0);
      expect(warnings).toEqual([]);
    });

    it('acknowledges events that are skipped or done', async () => {
      const { emit, handled, warnings, expectLeft } = await start();
      emit('skip', 'taken', 'first', 'first', 'last');
      await eventually(() => expect(handled).toEqual(['first', 'last']));
      await expectLeft(0, 0);
      expect(warnings).toEqual([]);
    });

    it('rejects an event without a key, and logs that', async () => {
      const { emit, handled, warnings, expectLeft } = await start();
      emit('plain', undefined, 'next');
      await eventually(() => expect(handled).toEqual(['next']));
      await expectLeft(0, 1);
      expect(warnings).toEqual([expect.stringMatching(/^Rejected a message for Orders.plain.*id is missing/)]);
    });

    it('leaves an event to a filter that settles it', async () => {
      const { emit, handled, expectLeft } = await start();
      emit('filtered', 'taken', 'next');
      await eventually(() => expect(handled).toEqual(['next']));
      await expectLeft(0, 1);
    });

    it('waits in a shutdown for a late acknowledgment, and leaves the next events in the broker', async () => {
      const { app, emit, handled, expectLeft } = await start();
      const granted = new Promise((resolve) => app.get(LockManager).on('granted', resolve));
      emit('late', 'first', 'second', 'third');
      await granted;
      await expectLeft(2, 0);
      expect(handled).toEqual(['first']);
    });
  });
}
