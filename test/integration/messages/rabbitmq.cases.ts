import { describe, expect, it, jest } from '@jest/globals';
import { Catch, Controller, UseFilters, type ArgumentsHost } from '@nestjs/common';
import { Ctx, EventPattern, MessagePattern, Payload, Transport, type RmqContext } from '@nestjs/microservices';
import { Test } from '@nestjs/testing';
import { connect } from 'amqplib';
import { DistributedLockModule, LockBusyError, LockManager, MemoryStore, WithLock } from 'nestjs-fenced-lock';
import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { EMPTY, throwError } from 'rxjs';
import { systemRuntime } from '../../../lib/common/runtime.js';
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

/** Keeps each message that it gets, so that a test can acknowledge it later. */
@Catch(LockBusyError)
class Keeper {
  readonly kept: RmqContext[] = [];
  result: unknown;

  catch(_: unknown, host: ArgumentsHost): unknown {
    this.kept.push(host.switchToRpc().getContext());
    return this.result;
  }

  acknowledgeFirst(): void {
    this.kept[0]!.getChannelRef().ack(this.kept[0]!.getMessage());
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
  @WithLock('order:{0.id}', { onBusy: 'skip', once: 'bill', rememberFor: '1d' })
  async skip(@Payload() order: Order, @Ctx() context: any): Promise<void> {
    this.handle(order, context);
  }

  @EventPattern('filtered')
  @UseFilters(ToDeadLetters)
  @WithLock('order:{0.id}')
  async filtered(@Payload() order: Order, @Ctx() context: any): Promise<void> {
    this.handle(order, context);
  }

  @EventPattern('kept')
  @UseFilters(Keeper)
  @WithLock('order:{0.id}')
  async kept(@Payload() order: Order, @Ctx() context: any): Promise<void> {
    this.handle(order, context);
  }

  @MessagePattern('request')
  @WithLock('order:{0.id}')
  async request(@Payload() order: Order, @Ctx() context: any): Promise<void> {
    this.handle(order, context);
  }

  @EventPattern('shared')
  async notify(_order: unknown): Promise<void> {}

  @EventPattern('shared')
  @WithLock('order:{0.id}')
  async shared(@Payload() order: Order, @Ctx() context: any): Promise<void> {
    this.handle(order, context);
  }

  @EventPattern('late')
  @WithLock('order:{0.id}')
  async late(@Payload() order: Order, @Ctx() context: any): Promise<void> {
    this.handled.push(order.id);
    setTimeout(() => context.getChannelRef().ack(context.getMessage()), 300);
  }

  @EventPattern('returned')
  @WithLock('order:{0.id}', { once: 'returned', rememberFor: '1d', wait: '1m' })
  async returned(@Payload() order: Order, @Ctx() context: any): Promise<void> {
    if (context.getMessage().fields.redelivered) this.handle(order, context);
    else context.getChannelRef().nack(context.getMessage());
  }

  @EventPattern('disconnected')
  @WithLock('order:{0.id}', { once: 'disconnected', rememberFor: '1d', wait: '1m' })
  async disconnected(@Payload() order: Order, @Ctx() context: any): Promise<void> {
    if (!context.getMessage().fields.redelivered) {
      const channel = context.getChannelRef();
      channel.connection.stream.destroy(new Error('The network is down.'));
      await new Promise((resolve) => channel.once('close', resolve));
    }
    this.handle(order, context);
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
      app,
      warnings,
      refusals,
      handled: app.get(Orders).handled,
      filter: app.get(Keeper),
      publish: (packet: object) =>
        channel.sendToQueue(queue, Buffer.from(JSON.stringify(packet)), { replyTo: 'nobody' }),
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
    const HAS_BEGUN = expect.stringMatching(/goes back to its queue .* had already begun/);

    it.each([
      ['plain', []],
      ['service', [HAS_BEGUN]],
      ['shared', [HAS_BEGUN]],
    ])('gets a refused event again after a pause (%s)', async (pattern, expectedWarnings) => {
      const { emit, taken, refusals, handled, warnings, expectLeft } = await start();
      const startedAt = performance.now();
      emit(pattern, 'taken', 'free');
      await eventually(() => expect(refusals.length).toBeGreaterThanOrEqual(2));
      expect(performance.now() - startedAt).toBeGreaterThan(240);
      await taken.release();
      await eventually(() => expect(handled).toEqual(['taken', 'free']));
      await expectLeft(0, 0);
      expect(warnings).toEqual(expectedWarnings);
    });

    it.each(['returned', 'disconnected'])('completes work with `once` exactly once (%s)', async (pattern) => {
      const { emit, handled, expectLeft } = await start();
      emit(pattern, 'first');
      emit('plain', 'last');
      await eventually(() => expect(handled).toContain('last'));
      expect(handled).toEqual(['first', 'last']);
      await expectLeft(0, 0);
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

    it.each([EMPTY, undefined])('leaves an event to a filter that settles it later (%#)', async (result) => {
      const { emit, filter, handled, warnings, expectLeft } = await start();
      filter.result = result;
      emit('kept', 'taken', 'next');
      await eventually(() => expect(filter.kept).toHaveLength(1));
      // Longer than the pause before a requeue.
      await sleep(700);
      filter.acknowledgeFirst();
      await eventually(() => expect(handled).toEqual(['next']));
      await expectLeft(0, 0);
      expect([filter.kept.length, warnings.filter((line) => /filter|queue|Dropped/.test(line))]).toEqual([1, []]);
    });

    it('gets an event again, with a warning, if the filter never settles it', async () => {
      const { emit, filter, taken, handled, warnings, expectLeft } = await start();
      const timers = jest.spyOn(systemRuntime.timers, 'start');
      onTestFinished(() => timers.mockRestore());
      const endOfWait = () => timers.mock.calls.find(([, delayMs]) => delayMs === 120_000)?.[0];
      filter.result = EMPTY;
      emit('kept', 'taken');
      await eventually(() => expect(endOfWait()).toBeDefined());
      await taken.release();
      endOfWait()!();
      await eventually(() => expect(handled).toEqual(['taken']));
      await expectLeft(0, 0);
      expect(warnings).toEqual([expect.stringContaining('has not settled the message')]);
    });

    it('waits only once for a filter that never settles, until that acknowledges an event after all', async () => {
      const { emit, filter } = await start();
      const timers = jest.spyOn(systemRuntime.timers, 'start');
      onTestFinished(() => timers.mockRestore());
      const waits = () => timers.mock.calls.filter(([, delayMs]) => delayMs === 120_000);
      filter.result = EMPTY;
      emit('kept', 'taken');
      await eventually(() => expect(waits()).toHaveLength(1));
      waits()[0]![0]();
      await eventually(() => expect(filter.kept.length).toBeGreaterThan(2));
      expect(waits()).toHaveLength(1);
      filter.acknowledgeFirst();
      await eventually(() => expect(waits()).toHaveLength(2));
      waits()[1]![0]();
    });

    it('gets an event again if the filter passes an error on, and warns of a late acknowledgment', async () => {
      const { emit, filter, taken, handled, warnings, expectLeft } = await start();
      filter.result = throwError(() => 'busy');
      emit('kept', 'taken');
      await eventually(() => expect(filter.kept.length).toBeGreaterThan(1));
      filter.acknowledgeFirst();
      await taken.release();
      await eventually(() => expect(handled).toEqual(['taken']));
      await expectLeft(0, 0);
      expect(warnings).toEqual([expect.stringContaining('had already gone back to its queue')]);
    });

    it('does not repeat a refused request to an `@EventPattern` method, whose sender has got the error', async () => {
      const { publish, emit, refusals, handled, expectLeft } = await start();
      publish({ id: 'request', pattern: 'plain', data: { id: 'taken' } });
      emit('plain', 'next');
      await eventually(() => expect(handled).toEqual(['next']));
      await expectLeft(0, 0);
      expect(refusals).toHaveLength(1);
    });

    it('gets a refused event for a `@MessagePattern` method again, also if it has a reply address', async () => {
      const { publish, taken, refusals, handled } = await start();
      publish({ pattern: 'request', data: { id: 'taken' } });
      await eventually(() => expect(refusals).not.toEqual([]));
      await taken.release();
      await eventually(() => expect(handled).toEqual(['taken']));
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
