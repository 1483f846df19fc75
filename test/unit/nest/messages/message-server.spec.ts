import { describe, expect, it, jest } from '@jest/globals';
import { setImmediate } from 'node:timers/promises';
import { LockBusyError } from '../../../../lib/common/errors.js';
import type { MessageHandler } from '../../../../lib/nest/messages/internals/microservices.js';
import { currentDelivery } from '../../../../lib/nest/messages/delivery.js';
import { MessageServer } from '../../../../lib/nest/messages/message-server.js';
import { watch } from '../../../support/locks/manual-locks.js';
import { onTestFinished } from '../../../support/on-test-finished.js';

const HOUR_MS = 3_600_000;

const usesLock = (): void => currentDelivery()!.usesLock();
const holdsLock = (): Promise<void> => {
  usesLock();
  return new Promise((resolve) => onTestFinished(() => resolve()));
};

/** A server with the methods of Nest's one for NATS, and a handler that asks for a lock. */
function setUp(handler: MessageHandler = usesLock) {
  jest.useFakeTimers({ doNotFake: ['nextTick'] });
  onTestFinished(() => void jest.useRealTimers());
  const handlers = new Map<unknown, MessageHandler>([['bill', handler]]);
  let endDrain!: () => void;
  const drained = new Promise<void>((resolve) => (endDrain = resolve));
  onTestFinished(endDrain);
  const drain = jest.fn(() => drained);
  const client = { subscribe: (_subject: string, _options: object) => ({ drain }), flush: jest.fn() };
  const nest = {
    getHandlers: () => handlers,
    createNatsClient: () => client,
    getPublisher: (_message: object, _id: string, _context: object) => undefined,
    bindEvents: (connected: typeof client) => connected.subscribe('bill', { queue: 'billing' }),
    listen: (): unknown => nest.bindEvents(client),
    close: (): unknown => undefined,
  };
  const server = new MessageServer(nest, () => HOUR_MS);
  nest.listen();
  return { nest, server, client, drain, endDrain, deliver: () => handlers.get('bill')!({}, {}) };
}

/** Lets no timer fire, so that the time limit for the broker can't end on a slow machine. */
const settlePromises = (): Promise<void> => new Promise((resolve) => process.nextTick(resolve));

describe('MessageServer', () => {
  it('ends the pauses before a requeue when the consumer has stopped, and no earlier', async () => {
    const { server, deliver, endDrain } = setUp();
    await deliver();
    const before = watch(server.pause(HOUR_MS));
    void server.beginShutdown(Promise.resolve());
    await settlePromises();
    const during = watch(server.pause(1));
    jest.advanceTimersByTime(10);
    await settlePromises();
    expect([before.outcome, during.outcome]).toEqual(['pending', 'pending']);

    endDrain();
    await settlePromises();
    const after = watch(server.pause(HOUR_MS));
    await settlePromises();
    expect([before.outcome, during.outcome, after.outcome]).not.toContain('pending');
  });

  it('stops its consumer when it is closed, and again after it has listened again', async () => {
    const { nest, deliver, drain } = setUp();
    await deliver();
    nest.close();
    nest.listen();
    nest.close();
    expect(drain).toHaveBeenCalledTimes(2);
  });

  it('closes only when the broker has its answers, or has been silent for a second', async () => {
    const { nest, client, deliver, endDrain } = setUp();
    await deliver();
    endDrain();
    let onFlush!: () => void;
    const flushing = new Promise<void>((resolve) => (onFlush = resolve));
    client.flush.mockImplementation(() => {
      onFlush();
      return new Promise(() => undefined);
    });
    const closed = watch(Promise.resolve(nest.close()));
    await flushing;
    await settlePromises();
    expect(closed.outcome).toBe('pending');
    jest.advanceTimersByTime(1000);
    await settlePromises();
    expect(closed.outcome).toEqual({ value: undefined });
  });

  it('waits for a hanging request for the timeout of the shutdown, and only once', async () => {
    const { server, deliver, endDrain } = setUp(holdsLock);
    void deliver();
    endDrain();
    const first = watch(server.beginShutdown(Promise.resolve()));
    await settlePromises();
    jest.advanceTimersByTime(HOUR_MS - 1);
    await settlePromises();
    expect(first.outcome).toBe('pending');
    jest.advanceTimersByTime(1);
    const second = watch(server.beginShutdown(Promise.resolve()));
    await settlePromises();
    expect([first.outcome, second.outcome]).toEqual([{ value: true }, { value: true }]);
  });

  it('leaves the close to Nest if no message has used a lock', async () => {
    const { nest, drain } = setUp();
    const closed = watch(Promise.resolve(nest.close()));
    await settlePromises();
    expect([closed.outcome, drain.mock.calls]).toEqual([{ value: undefined }, []]);
  });

  it('consumes from RabbitMQ after a reconnection, except between its close and the next `listen`', async () => {
    const consume = jest.fn(async () => ({ consumerTag: 'consumer' }));
    const channel = { consume, cancel: jest.fn(), ack: jest.fn(), nack: jest.fn(), once: jest.fn() };
    const nest = {
      noAck: false,
      getHandlers: () => new Map(),
      setupChannel: (connected: typeof channel): unknown => connected.consume(),
      listen: (): unknown => nest.setupChannel(channel),
      close: async () => undefined,
    };
    new MessageServer(nest, () => HOUR_MS).hasUsedLock = true;
    await nest.listen();
    await nest.setupChannel(channel);
    await nest.close();
    await nest.setupChannel(channel);
    expect(consume).toHaveBeenCalledTimes(2);
    await nest.listen();
    expect(consume).toHaveBeenCalledTimes(3);
  });

  it.each([
    [{ reply: 'inbox' }, 0],
    [{}, 1],
  ])('reports a refused request as dropped only if no answer can reach its sender: %j', async (message, reports) => {
    const { nest, server } = setUp(() => currentDelivery()!.refused(new LockBusyError('order', undefined, 0)));
    const report = jest.spyOn(server.droppedEvents, 'report').mockReturnValue();
    const context = { getSubject: () => 'bill' };
    nest.getPublisher(message, 'id', context);
    await nest.getHandlers().get('bill')!({}, context);
    expect(report).toHaveBeenCalledTimes(reports);
  });

  it('does not wrap its handlers a second time when it listens again', () => {
    const { nest } = setUp();
    const handler = nest.getHandlers().get('bill');
    nest.listen();
    expect(nest.getHandlers().get('bill')).toBe(handler);
  });
});

describe('While a shutdown waits for other work, the consumer of a broker', () => {
  it.each<[string, MessageHandler, boolean]>([
    ['goes on if that work may send it a request', usesLock, false],
    ['stops if it takes only events', Object.assign(() => usesLock(), { isEventHandler: true }), true],
    ['stops if it is busy with a locked request', holdsLock, true],
  ])('%s', async (_, handler, stops) => {
    const { nest, server, deliver, drain } = setUp(handler);
    nest.getHandlers().set(
      'billed',
      Object.assign(() => undefined, { isEventHandler: true }),
    );
    void deliver();
    await settlePromises();
    void server.beginShutdown(new Promise(() => undefined));
    await settlePromises();
    expect(drain).toHaveBeenCalledTimes(Number(stops));
  });

  it('stops at the end of that work if its first lock comes in between', async () => {
    const { server, deliver, drain } = setUp(Object.assign(() => usesLock(), { isEventHandler: true }));
    let endWork!: () => void;
    void server.beginShutdown(new Promise<void>((resolve) => (endWork = resolve)));
    await deliver();
    expect(drain).not.toHaveBeenCalled();
    endWork();
    await settlePromises();
    expect(drain).toHaveBeenCalledTimes(1);
  });
});

describe('A server without a broker', () => {
  /** Its handler ends when the test says so. */
  function withHandler(asksForLock: boolean) {
    let endHandler!: () => void;
    const ended = new Promise<void>((resolve) => (endHandler = resolve));
    const tooLate: boolean[] = [];
    const handler = (): Promise<void> => {
      if (asksForLock) currentDelivery()!.usesLock();
      tooLate.push(currentDelivery()!.isTooLate);
      return ended;
    };
    const handlers = new Map<unknown, MessageHandler>([['bill', handler]]);
    const deliver = (context: object = {}): unknown => handlers.get('bill')!({}, context);
    const nest = {
      getHandlers: () => handlers,
      listen: () => undefined,
      close: async () => undefined,
      handleEvent: (...args: unknown[]) => deliver(args[2] as object),
    };
    const server = new MessageServer(nest, () => HOUR_MS);
    nest.listen();
    onTestFinished(endHandler);
    return { nest, server, deliver, endHandler, tooLate };
  }

  /** A closing server waits for one turn of the event loop after its last delivery. */
  async function settle(): Promise<void> {
    for (let turn = 0; turn < 3; turn++) await setImmediate();
  }

  it('closes, and lets the shutdown go on, only when its locked request has ended', async () => {
    const { nest, server, deliver, endHandler } = withHandler(true);
    deliver();
    const waits = [watch(server.beginShutdown(new Promise(() => undefined))), watch(nest.close())];
    await settle();
    expect(waits).toEqual([{ outcome: 'pending' }, { outcome: 'pending' }]);
    endHandler();
    await settle();
    expect(waits).toEqual([{ outcome: { value: true } }, { outcome: { value: undefined } }]);
  });

  it('closes only after the ticks in which Nest sends the last answer', async () => {
    const { nest, deliver, endHandler } = withHandler(true);
    const steps: string[] = [];
    const answered = Promise.resolve(deliver()).then(settlePromises);
    const closed = nest.close();
    endHandler();
    await Promise.all([answered.then(() => steps.push('answered')), closed.then(() => steps.push('closed'))]);
    expect(steps).toEqual(['answered', 'closed']);
  });

  it('keeps taking requests in a shutdown if its locked ones have ended', async () => {
    const { server, deliver, endHandler } = withHandler(true);
    deliver();
    endHandler();
    await settle();
    expect(await server.beginShutdown(Promise.resolve())).toBe(false);
  });

  it.each(['a request without a lock', 'an event'])('closes without waiting for %s', async (kind) => {
    const { nest, deliver } = withHandler(kind === 'an event');
    if (kind === 'an event') nest.handleEvent('bill', {}, {});
    else deliver();
    const closed = watch(nest.close());
    await settle();
    expect(closed.outcome).toEqual({ value: undefined });
  });

  it('gives locks to new requests after its close if Nest waits for them, with `gracefulShutdown`', async () => {
    const { nest, deliver, tooLate } = withHandler(true);
    await Object.assign(nest, { options: { gracefulShutdown: true } }).close();
    deliver();
    expect(tooLate).toEqual([false]);
  });

  it('refuses locks to new requests from its close until it listens again', async () => {
    const { nest, deliver, tooLate } = withHandler(true);
    await nest.close();
    deliver();
    nest.listen();
    deliver();
    expect(tooLate).toEqual([true, false]);
  });
});
