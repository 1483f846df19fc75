import { describe, expect, it, jest } from '@jest/globals';
import { Controller, Logger, UseInterceptors, type NestInterceptor } from '@nestjs/common';
import { Ctx, EventPattern, type RmqContext } from '@nestjs/microservices';
import { LockManager, WithLock } from 'nestjs-fenced-lock';
import { AsyncResource } from 'node:async_hooks';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { defer, finalize, from, Observable, takeUntil, tap } from 'rxjs';
import { deferred } from '../../../integration/nest/deferred.js';
import { startConsumer } from './rabbitmq-server.js';

type Settle = (channel: any, message: any) => void;

const ack: Settle = (channel, message) => channel.ack(message);
const nack: Settle = (channel, message) => channel.nack(message);
const nackAll: Settle = (channel) => channel.nackAll();
const disconnect: Settle = (channel) => channel.disconnect();
/** The channel refuses calls, but has not emitted `close` yet. */
const beginToClose: Settle = (channel) => channel.removeAllListeners('close').disconnect();
const UNKNOWN_RETURN = expect.stringMatching(/rejected the message of Orders\.bill.*async service/);
const OWN_RETURN = expect.stringMatching(/^Orders\.bill\w* has called `nack`.*throw its error.*async service/);
const OTHER_MESSAGE = { fields: { deliveryTag: 2 } };

const settle = (context: RmqContext, step: Settle) => step(context.getChannelRef(), context.getMessage());

describe.each(['async', 'observable'])('A handler for RabbitMQ with `once` (%s)', (pattern) => {
  async function isDoneAfter(steps: Settle[], afterResult: Settle = () => undefined): Promise<boolean> {
    const interceptor: NestInterceptor = {
      intercept: (host, next) => next.handle().pipe(tap(() => settle(host.switchToRpc().getContext(), afterResult))),
    };
    @Controller()
    @UseInterceptors(interceptor)
    class Orders {
      @EventPattern('async')
      @WithLock('order', { once: 'async', rememberFor: '1d' })
      async bill(@Ctx() context: any): Promise<void> {
        for (const step of steps) settle(context, step);
      }

      @EventPattern('observable')
      @WithLock('order', { once: 'observable', rememberFor: '1d' })
      billAsObservable(@Ctx() context: any): Observable<void> {
        return defer(async () => steps.forEach((step) => settle(context, step)));
      }
    }
    const { app, channel } = await startConsumer(Orders);
    const locks = app.get(LockManager);
    const released = deferred();
    locks.on('released', () => released.resolve());
    await channel.deliver(pattern, {});
    await released.promise;
    return locks.isDone('order', pattern);
  }

  it.each<[string, Settle]>([
    ['nack', nack],
    ['reject', (channel, message) => channel.reject(message, false)],
    ['nackAll', nackAll],
    ['a copy of the message', (channel, message) => channel.nack({ ...message })],
    ['a batch up to a later message', (channel) => channel.nack(OTHER_MESSAGE, true)],
  ])('leaves no marker, and warns, if it gives its message back with %s', async (_, giveBack) => {
    using warn = jest.spyOn(Logger.prototype, 'warn').mockReturnValue();
    expect(await isDoneAfter([giveBack])).toBe(false);
    expect(warn).toHaveBeenCalledWith(OWN_RETURN);
  });

  it("leaves no marker, and doesn't warn, if it throws after it has given its message back", async () => {
    using warn = jest.spyOn(Logger.prototype, 'warn').mockReturnValue();
    const rethrow = (): never => {
      throw new Error('Declined.');
    };
    expect(await isDoneAfter([nack, rethrow])).toBe(false);
    expect(warn).not.toHaveBeenCalledWith(OWN_RETURN);
  });

  it.each<[string, Settle[]]>([
    ['acknowledges its message', [ack]],
    ['gives another message back', [(channel) => channel.nack(OTHER_MESSAGE), ack]],
    ['gives all other messages back', [ack, nackAll]],
    ['acknowledges its message on a closed channel', [disconnect, ack]],
    ['acknowledges its message on a closed channel in a callback', [disconnect, AsyncResource.bind(ack)]],
    ['acknowledges its message on a closing channel in a callback', [beginToClose, AsyncResource.bind(ack)]],
    ['acknowledges all messages on a closed channel', [disconnect, (channel) => channel.ackAll()]],
  ])('leaves its marker if it %s', async (_, steps) => {
    using warn = jest.spyOn(Logger.prototype, 'warn').mockReturnValue();
    expect(await isDoneAfter(steps)).toBe(true);
    expect(warn).not.toHaveBeenCalledWith(OWN_RETURN);
  });

  it('leaves its marker if an interceptor gives the message back after the work', async () => {
    using warn = jest.spyOn(Logger.prototype, 'warn').mockReturnValue();
    expect(await isDoneAfter([], nack)).toBe(true);
    expect(warn).not.toHaveBeenCalledWith(UNKNOWN_RETURN);
  });

  it('leaves its marker, but warns, if code with another async context gives the message back', async () => {
    using warn = jest.spyOn(Logger.prototype, 'warn').mockReturnValue();
    expect(await isDoneAfter([AsyncResource.bind(nack)])).toBe(true);
    expect(warn).toHaveBeenCalledWith(UNKNOWN_RETURN);
  });
});

it('An Observable with `once` sends no `ack` for a message that an interceptor has given back', async () => {
  const [begun, gaveUp, work] = [deferred(), deferred(), deferred()];
  const interceptor: NestInterceptor = {
    intercept: (host, next) =>
      next.handle().pipe(
        takeUntil(begun.promise),
        finalize(() => {
          settle(host.switchToRpc().getContext(), (channel, message) => channel.nack(message, false, true));
          gaveUp.resolve();
        }),
      ),
  };
  @Controller()
  @UseInterceptors(interceptor)
  class Orders {
    @EventPattern('ordered')
    @WithLock('order', { once: 'bill', rememberFor: '1d' })
    bill(@Ctx() context: any): Observable<void> {
      begun.resolve();
      return from(work.promise).pipe(tap(() => settle(context, ack)));
    }
  }
  const { app, channel } = await startConsumer(Orders);
  await channel.deliver('ordered', {});
  await gaveUp.promise;
  work.resolve();
  const locks = app.get(LockManager);
  expect(await locks.withLock('order', { wait: '1m' }, () => locks.isDone('order', 'bill'))).toBe(true);
  expect(channel.outcomes).toEqual(['requeued']);
});

it('A handler with `once` sends no `ack` from a callback for a message that other code has given back', async () => {
  const withoutContext = AsyncResource.bind(settle);
  @Controller()
  class Orders {
    @EventPattern('ordered')
    @WithLock('order', { once: 'bill', rememberFor: '1d' })
    async bill(@Ctx() context: any): Promise<void> {
      withoutContext(context, (channel, message) => channel.nack(message, false, true));
      withoutContext(context, ack);
    }
  }
  const { channel } = await startConsumer(Orders);
  await channel.deliver('ordered', {});
  expect(channel.outcomes).toEqual(['requeued']);
});

it('A handler without `once` gets the error of a closed channel', async () => {
  const failure = deferred<unknown>();
  @Controller()
  class Orders {
    @EventPattern('ordered')
    @WithLock('order')
    async bill(@Ctx() context: any): Promise<void> {
      settle(context, disconnect);
      try {
        settle(context, ack);
        failure.resolve(undefined);
      } catch (error) {
        failure.resolve(error);
      }
    }
  }
  const { channel } = await startConsumer(Orders);
  await channel.deliver('ordered', {});
  expect(await failure.promise).toMatchObject({ name: 'IllegalOperationError' });
});

it.each([
  { place: 'handler', bills: 2, warnings: [OWN_RETURN] },
  { place: 'service', bills: 1, warnings: [] },
])("With `once` on the $place, a watchdog's `nack` causes $bills bills", async ({ place, bills, warnings }) => {
  using warn = jest.spyOn(Logger.prototype, 'warn').mockReturnValue();
  const sendBill = jest.fn();
  @Controller()
  class Orders {
    @EventPattern('ordered')
    @WithLock('customer', place === 'handler' ? { once: 'bill', rememberFor: '1d' } : {})
    async bill(@Ctx() context: any): Promise<void> {
      const watchdog = nextTurn().then(() => settle(context, nack));
      await Promise.all([this.send(watchdog), watchdog]);
    }

    @WithLock('order', place === 'service' ? { once: 'bill', rememberFor: '1d' } : {})
    async send(slowStep: Promise<void>): Promise<void> {
      await slowStep;
      sendBill();
    }
  }
  const { channel } = await startConsumer(Orders);
  await channel.deliver('ordered', {});
  await channel.deliver('ordered', {});
  expect(sendBill).toHaveBeenCalledTimes(bills);
  expect(warn.mock.calls.flat().filter((line) => line.includes('Orders.'))).toEqual(warnings);
});

describe('A service with `once` that settles a message', () => {
  const requeue: Settle = (channel, message) => channel.nack(message, false, true);

  /** The handler runs `beforeEnd` when it has cancelled the service, and `afterEnd` when that has run `lastStep`. */
  async function outcomesOf(beforeEnd: Settle[], lastStep: Settle, afterEnd: Settle[] = []): Promise<string[]> {
    const [begun, work, ended] = [deferred(), deferred(), deferred()];
    @Controller()
    class Orders {
      @EventPattern('ordered')
      async handle(@Ctx() context: any): Promise<void> {
        const subscription = this.bill(context).subscribe();
        await begun.promise;
        subscription.unsubscribe();
        for (const step of beforeEnd) settle(context, step);
        work.resolve();
        await ended.promise;
        for (const step of afterEnd) settle(context, step);
      }

      @WithLock('order', { once: 'bill', rememberFor: '1d' })
      bill(context: any): Observable<void> {
        begun.resolve();
        return from(work.promise).pipe(tap(() => settle(context, lastStep)));
      }
    }
    const { app, channel } = await startConsumer(Orders);
    app.get(LockManager).on('released', () => ended.resolve());
    await channel.deliver('ordered', {});
    expect(await app.get(LockManager).isDone('order', 'bill')).toBe(true);
    return channel.outcomes;
  }

  /** Returns a message that its handler has left open, and a function that acknowledges it under a lock. */
  async function bufferMessage() {
    const received = deferred<RmqContext>();
    @Controller()
    class Orders {
      @EventPattern('ordered')
      collect(@Ctx() context: any): void {
        received.resolve(context);
      }
    }
    const { app, channel } = await startConsumer(Orders);
    await channel.deliver('ordered', {});
    const flush = (message: object, options: object = { once: 'flush', rememberFor: '1d' }) =>
      app.get(LockManager).withLock('buffer', options, () => ack(channel, message));
    return { channel, message: (await received.promise).getMessage(), flush };
  }

  it.each<[string, Settle[], Settle]>([
    ['`ack` after a `nack`', [requeue], ack],
    ['`nack` after a `nack`', [requeue], nack],
    ['`ack` after `nackAll`', [nackAll], ack],
    ['`ack` on a channel that has closed since the `nack`', [requeue, disconnect], ack],
    ['`ack` for a copy', [requeue], (channel, message) => channel.ack({ ...message })],
    ['`ack` for a batch', [requeue], (channel, message) => channel.ack(message, true)],
    ['`ack` from another async context', [requeue], AsyncResource.bind(ack)],
  ])('sends no late %s', async (_, beforeEnd, lastStep) => {
    expect(await outcomesOf(beforeEnd, lastStep)).toEqual(['requeued']);
  });

  it('sends only its `ack` if its caller pauses before the `nack`', async () => {
    expect(await outcomesOf([], ack, [requeue])).toEqual(['acknowledged']);
  });

  it('sends no late `ack` for a buffered message, unlike work without `once`', async () => {
    const { channel, message, flush } = await bufferMessage();
    requeue(channel, message);
    await flush(message);
    expect(channel.outcomes).toEqual(['requeued']);
    await flush(message, {});
    expect(channel.outcomes).toEqual(['requeued', 'acknowledged']);
  });

  it("sends one `ack` for a message whose arrival the package hasn't seen", async () => {
    const { channel, flush } = await bufferMessage();
    await flush(OTHER_MESSAGE);
    await flush(OTHER_MESSAGE, { once: 'second flush', rememberFor: '1d' });
    expect(channel.outcomes).toEqual(['acknowledged']);
  });

  it('sends each `ack` for all open messages', async () => {
    const { channel, flush } = await bufferMessage();
    const all = { fields: { deliveryTag: 0 } };
    await flush(all, { once: 'first batch', rememberFor: '1d' });
    await flush(all, { once: 'second batch', rememberFor: '1d' });
    expect(channel.outcomes).toEqual(['acknowledged', 'acknowledged']);
  });

  it('gets the error of a closed channel that has taken the message back', async () => {
    const { channel, message, flush } = await bufferMessage();
    channel.disconnect();
    await expect(flush(message)).rejects.toMatchObject({ name: 'IllegalOperationError' });
  });
});
