import { describe, expect, it, jest } from '@jest/globals';
import { Controller, Logger, UseInterceptors, type NestInterceptor } from '@nestjs/common';
import { Ctx, EventPattern, type RmqContext } from '@nestjs/microservices';
import { LockManager, WithLock } from 'nestjs-fenced-lock';
import { AsyncResource } from 'node:async_hooks';
import { defer, finalize, from, Observable, takeUntil, tap } from 'rxjs';
import { deferred } from '../../../integration/nest/deferred.js';
import { startConsumer } from './rabbitmq-server.js';

type Settle = (channel: any, message: any) => void;

const ack: Settle = (channel, message) => channel.ack(message);
const nack: Settle = (channel, message) => channel.nack(message);
const nackAll: Settle = (channel) => channel.nackAll();
const disconnect: Settle = (channel) => channel.disconnect();
const UNKNOWN_RETURN = expect.stringMatching(/rejected the message of Orders\.bill.*async service/);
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
      @WithLock('order', { once: 'bill' })
      async bill(@Ctx() context: any): Promise<void> {
        for (const step of steps) settle(context, step);
      }

      @EventPattern('observable')
      @WithLock('order', { once: 'bill' })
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
    return locks.isDone('order', 'bill');
  }

  it.each<[string, Settle]>([
    ['nack', nack],
    ['reject', (channel, message) => channel.reject(message, false)],
    ['nackAll', nackAll],
    ['a copy of the message', (channel, message) => channel.nack({ ...message })],
    ['a batch up to a later message', (channel) => channel.nack(OTHER_MESSAGE, true)],
  ])('leaves no marker if it gives its message back with %s', async (_, giveBack) => {
    expect(await isDoneAfter([giveBack])).toBe(false);
  });

  it.each<[string, Settle[]]>([
    ['acknowledges its message', [ack]],
    ['gives another message back', [(channel) => channel.nack(OTHER_MESSAGE), ack]],
    ['gives all other messages back', [ack, nackAll]],
    ['acknowledges its message on a closed channel', [disconnect, ack]],
    ['acknowledges its message on a closed channel in a callback', [disconnect, AsyncResource.bind(ack)]],
    ['acknowledges all messages on a closed channel', [disconnect, (channel) => channel.ackAll()]],
  ])('leaves its marker if it %s', async (_, steps) => {
    expect(await isDoneAfter(steps)).toBe(true);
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
    @WithLock('order', { once: 'bill' })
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
