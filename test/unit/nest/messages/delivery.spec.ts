import { describe, expect, it, jest } from '@jest/globals';
import { setImmediate } from 'node:timers/promises';
import { defer, NEVER, throwError, type Observable } from 'rxjs';
import {
  LockBusyError,
  LockFieldError,
  LockOptionsError,
  LockShutdownError,
  LockUnavailableError,
} from '../../../../lib/common/errors.js';
import { findHandler } from '../../../../lib/locks/units/unit.js';
import { logger } from '../../../../lib/nest/call-logger.js';
import type {
  Acknowledgment,
  Envelope,
  Settlement,
} from '../../../../lib/nest/messages/internals/transports/transport.js';
import { currentDelivery, Delivery, type DeliveryContext } from '../../../../lib/nest/messages/delivery.js';
import { onTestFinished } from '../../../support/on-test-finished.js';

const BUSY = new LockBusyError('order', undefined, 0);

class RecordingAcknowledgment implements Acknowledgment {
  readonly outcomes: string[] = [];
  earlierDeliveries = 0;
  settlement: Settlement | undefined;
  /** Stands for an acknowledgment by the application after the requeue. */
  acceptLate: (() => void) | undefined;
  #onSettled!: () => void;
  readonly settled = new Promise<void>((resolve) => (this.#onSettled = resolve));

  handlerBegins(): void {}

  dropRepeats(): void {}

  accept(): void {
    this.#settle('accepted', 'accepted');
  }

  requeue(onAccepted?: () => void): void {
    this.acceptLate = onAccepted;
    this.#settle('returned', 'requeued');
  }

  reject(): void {
    this.#settle('returned', 'rejected');
  }

  #settle(settlement: Settlement, outcome: string): void {
    this.settlement ??= settlement;
    this.outcomes.push(outcome);
    this.#onSettled();
  }
}

/** The delivery of a message on a server whose pauses end at once. */
function setUp(envelope: Envelope, wantsAnswer = false, handlerCount = 1, args: unknown[] = []) {
  const open = new Set<Promise<void>>();
  const context = {
    droppedEvents: { report: jest.fn(), reportUnsettled: jest.fn() },
    isClosing: false,
    hasUsedLock: false,
    deliveriesWithLock: new Set<Delivery>(),
    passiveFilters: new Set<string>(),
    warnOnce: jest.fn(),
    keepOpenFor: (ended: Promise<void>) => {
      open.add(ended);
      void ended.then(() => open.delete(ended));
    },
    pause: jest.fn(async (_ms: number) => undefined),
  };
  const route = { pattern: 'ordered', handlerCount };
  const delivery = new Delivery(context as unknown as DeliveryContext, route, args, envelope, wantsAnswer);
  /** Runs a handler that asks for a lock, and waits until the delivery has done all that it can. */
  const handle = async (handler: () => unknown): Promise<void> => {
    delivery.usesLock();
    await delivery.run(handler).catch(() => undefined);
    await setImmediate();
  };
  return { context, delivery, handle, keepsServerOpen: () => open.size > 0 };
}

function fail(): never {
  throw new Error('The handler has failed.');
}

describe('A message that arrives while its server closes', () => {
  it.each([
    ['a request', {}, true, true],
    ['an event with an acknowledgment', { acknowledgment: new RecordingAcknowledgment() }, false, true],
    ['another event', {}, false, false],
  ])('is too late for a lock only if it needs the server: %s', (_, envelope, wantsAnswer, isTooLate) => {
    const { context, delivery } = setUp(envelope, wantsAnswer);
    expect(delivery.isTooLate).toBe(false);
    context.isClosing = true;
    delivery.usesLock();
    expect(delivery.isTooLate).toBe(isTooLate);
  });

  it('gets further locks if it has asked for one before', () => {
    const { context, delivery } = setUp({}, true);
    delivery.usesLock();
    context.isClosing = true;
    expect(delivery.isTooLate).toBe(false);
  });
});

describe('A message', () => {
  it('keeps the server open until a handler that has returned acknowledges it', async () => {
    const acknowledgment = new RecordingAcknowledgment();
    const { handle, keepsServerOpen } = setUp({ acknowledgment });
    await handle(() => undefined);
    expect([keepsServerOpen(), acknowledgment.outcomes]).toEqual([true, []]);
    acknowledgment.accept();
    await setImmediate();
    expect(keepsServerOpen()).toBe(false);
  });

  it('keeps the server open until its answer has been sent', async () => {
    let onAnswered!: () => void;
    const { handle, keepsServerOpen } = setUp({ answered: new Promise((resolve) => (onAnswered = resolve)) }, true);
    await handle(() => 'an answer');
    expect(keepsServerOpen()).toBe(true);
    onAnswered();
    await setImmediate();
    expect(keepsServerOpen()).toBe(false);
  });

  it('lets the server close if its handler has failed', async () => {
    const acknowledgment = new RecordingAcknowledgment();
    const { handle, keepsServerOpen } = setUp({ acknowledgment });
    await handle(fail);
    expect([keepsServerOpen(), acknowledgment.outcomes]).toEqual([false, []]);
  });

  it('lets the server close if nobody subscribes to its result', async () => {
    const { handle, keepsServerOpen } = setUp({ acknowledgment: new RecordingAcknowledgment() }, true);
    await handle(() => NEVER);
    expect(keepsServerOpen()).toBe(false);
  });

  it('keeps the server open until the subscription to its result ends', async () => {
    const { delivery, keepsServerOpen } = setUp({}, true);
    delivery.usesLock();
    const subscription = ((await delivery.run(() => NEVER)) as Observable<never>).subscribe();
    await setImmediate();
    expect(keepsServerOpen()).toBe(true);
    subscription.unsubscribe();
    await setImmediate();
    expect(keepsServerOpen()).toBe(false);
  });
});

describe('A message that finds its key busy', () => {
  const UNKNOWN = { hasUnknownProtocol: true };
  const message = { ack: jest.fn() };
  const [data, withAck] = [{}, { args: [message] }];

  it.each<[string, Envelope, boolean, unknown[], unknown[], boolean]>([
    ['an event that nobody repeats', {}, false, [data, withAck], [data, withAck], true],
    ['an event that its broker repeats', { isRetriedAfterError: true }, false, [data], [data], false],
    ['a request of an unknown transport', UNKNOWN, true, [data], [data], false],
    ['an unknown event without `ack`', UNKNOWN, false, [data, {}], [data, {}], true],
    ['an unknown event whose handler gets only data', UNKNOWN, false, [data, withAck], [data], true],
    ['an unknown event with `ack` in its context', UNKNOWN, false, [data, withAck], [data, withAck], false],
    ['an unknown event with `ack` in its payload', UNKNOWN, false, [message, {}], [message], false],
  ])('waits only if it would be lost otherwise: %s', async (_, envelope, wantsAnswer, args, handlerArgs, waits) => {
    const { delivery } = setUp(envelope, wantsAnswer, 1, args);
    delivery.handlerCalled(handlerArgs);
    expect(await delivery.run(() => findHandler()!.waitsByDefault)).toBe(waits);
  });

  it('is reported as dropped after its wait, also on an unknown transport', async () => {
    const { context, delivery, handle } = setUp(UNKNOWN);
    delivery.refused(BUSY, 'Orders.bill');
    await handle(fail);
    expect(context.droppedEvents.report.mock.calls).toEqual([['Orders.bill', BUSY]]);
  });

  it.each([
    [{}, 1],
    [{ isRetriedAfterError: true }, 0],
  ])('with %j is reported as dropped %i times if the process is about to exit', async (envelope, reports) => {
    const { context, delivery, handle } = setUp(envelope);
    const error = new LockShutdownError('order');
    let earlyReports: number | undefined;
    await handle(() => {
      findHandler()!.callAbandoned!(error);
      earlyReports = context.droppedEvents.report.mock.calls.length;
      delivery.refused(error, 'Orders.bill');
      throw error;
    });
    expect([earlyReports, context.droppedEvents.report.mock.calls.length]).toEqual([reports, reports]);
  });
});

describe('A refused event', () => {
  it('does not go back to its queue if the application acknowledges it during the pause', async () => {
    const acknowledgment = new RecordingAcknowledgment();
    const { context, delivery, handle } = setUp({ acknowledgment });
    context.pause.mockImplementation(async () => void acknowledgment.accept());
    delivery.refused(BUSY, 'Orders.bill');
    await handle(fail);
    expect(acknowledgment.outcomes).toEqual(['accepted']);
    expect(context.droppedEvents.report.mock.calls).toEqual([['Orders.bill', BUSY]]);
  });

  it('goes back after a longer pause if its queue has delivered it often, and may soon give it up', async () => {
    const acknowledgment = Object.assign(new RecordingAcknowledgment(), { earlierDeliveries: 10 });
    const { context, delivery, handle } = setUp({ acknowledgment });
    delivery.refused(BUSY, 'Orders.bill');
    await handle(fail);
    expect(context.pause.mock.calls[0]![0]).toBeGreaterThanOrEqual(15_000);
  });

  it.each([new LockUnavailableError('order', []), new LockFieldError('id', 'is missing', 'order:{0.id}')])(
    'is reported as dropped after a $name',
    async (error) => {
      const { context, delivery, handle } = setUp({});
      delivery.refused(error, 'Orders.bill');
      await handle(fail);
      expect(context.droppedEvents.report.mock.calls).toEqual([['Orders.bill', error]]);
    },
  );

  it('is reported once, also if the server subscribes to its result late', async () => {
    const { context, delivery } = setUp({});
    delivery.refused(BUSY, 'Orders.bill');
    const result = (await delivery.run(() => throwError(() => BUSY))) as Observable<never>;
    await setImmediate();
    result.subscribe({ error: () => undefined });
    await setImmediate();
    expect(context.droppedEvents.report.mock.calls).toEqual([['Orders.bill', BUSY]]);
  });

  it.each([
    ['has an error, and its broker repeats it then', { isRetriedAfterError: true }, fail, 0],
    ['has no error, and its broker repeats it only then', { isRetriedAfterError: true }, () => undefined, 1],
    ['has an error, and its broker never repeats it', {}, fail, 1],
    ['goes back to its queue', { acknowledgment: new RecordingAcknowledgment() }, fail, 0],
  ])('is reported as dropped only if it is gone: it %s', async (_, envelope, handler, reports) => {
    const { context, delivery, handle } = setUp(envelope);
    delivery.refused(BUSY, 'Orders.bill');
    await handle(handler);
    expect(context.droppedEvents.report).toHaveBeenCalledTimes(reports);
  });

  it('is not reported as dropped if Nest logs its error', async () => {
    const { context, delivery, handle } = setUp({});
    delivery.refused(new TypeError('The key function has failed.'), 'Orders.bill');
    await handle(fail);
    expect(context.droppedEvents.report).not.toHaveBeenCalled();
  });

  it('goes back to its queue after an invalid option, which is no fault of the event', async () => {
    const acknowledgment = new RecordingAcknowledgment();
    const { delivery, handle } = setUp({ acknowledgment });
    delivery.refused(new LockOptionsError('ttl', 0, 'give a longer one.'), 'Orders.bill');
    await handle(fail);
    expect(acknowledgment.outcomes).toEqual(['requeued']);
  });

  it.each([
    ['its key function throws', new TypeError('The key function has failed.')],
    ['it has no valid list of keys', new LockOptionsError('lock keys', [], 'give at least one.')],
    ['it has no valid name for `once`', new LockOptionsError('once', '', 'give a name.')],
  ])('is rejected if %s, because each delivery would fail', async (_, error) => {
    const logged = jest.spyOn(logger, 'error').mockReturnValue();
    onTestFinished(() => logged.mockRestore());
    const acknowledgment = new RecordingAcknowledgment();
    const { delivery, handle } = setUp({ acknowledgment });
    delivery.refused(error, 'Orders.bill');
    await handle(fail);
    expect([acknowledgment.outcomes, logged.mock.calls.length]).toEqual([['rejected'], 1]);
  });
});

describe('An event whose handler has lost its lock', () => {
  it('ends without a wait for the filter that has taken the error, because it is no refusal', async () => {
    const acknowledgment = new RecordingAcknowledgment();
    onTestFinished(() => acknowledgment.accept());
    const { delivery, handle, keepsServerOpen } = setUp({ acknowledgment });
    delivery.filtered(undefined);
    await handle(fail);
    expect([keepsServerOpen(), acknowledgment.outcomes]).toEqual([false, []]);
  });
});

describe('A handler that an interceptor calls only on subscription', () => {
  it('belongs to its message', async () => {
    const { delivery } = setUp({});
    const result = (await delivery.run(() => defer(() => [currentDelivery()]))) as Observable<unknown>;
    const seen: unknown[] = [];
    result.subscribe((each) => seen.push(each));
    expect(seen).toEqual([delivery]);
  });
});

describe('A timer that a handler has started', () => {
  it('does not belong to the message after its end', async () => {
    const { delivery, handle } = setUp({});
    const seen: unknown[] = [];
    let timer: Promise<unknown> | undefined;
    await handle(() => {
      seen.push(currentDelivery());
      timer = setImmediate().then(() => seen.push(currentDelivery()));
    });
    await timer;
    expect(seen).toEqual([delivery, undefined]);
  });
});

describe('A message whose handler was refused', () => {
  it.each([
    ['gets the lock in a second call', (delivery: Delivery) => delivery.granted('Orders.bill', {} as never), []],
    ['is skipped in a second call', (delivery: Delivery) => delivery.skipped('Orders.bill'), ['accepted']],
  ])('does not go back to its queue if the handler %s', async (_, callAgain, outcomes) => {
    const acknowledgment = new RecordingAcknowledgment();
    const { delivery, handle } = setUp({ acknowledgment });
    delivery.refused(BUSY, 'Orders.bill');
    await handle(() => callAgain(delivery));
    expect(acknowledgment.outcomes).toEqual(outcomes);
  });

  it('is not settled a second time after a filter has done so', async () => {
    const acknowledgment = new RecordingAcknowledgment();
    const { delivery, handle } = setUp({ acknowledgment }, true);
    delivery.refused(BUSY, 'Orders.bill');
    await handle(() => acknowledgment.requeue());
    expect(acknowledgment.outcomes).toEqual(['requeued']);
  });

  it('is acknowledged at once if it is a request, because its client has got the error', async () => {
    const acknowledgment = new RecordingAcknowledgment();
    const { delivery, handle } = setUp({ acknowledgment }, true);
    delivery.refused(BUSY, 'Orders.bill');
    await handle(() => delivery.filtered('an answer'));
    expect(acknowledgment.outcomes).toEqual(['accepted']);
  });

  it.each([
    { refusal: 'of its only handler', handlerCount: 1, escaped: BUSY, warnings: 0 },
    { refusal: 'of one of two handlers', handlerCount: 2, escaped: BUSY, warnings: 1 },
    { refusal: 'inside a handler', handlerCount: 1, escaped: new LockBusyError('stock', undefined, 0), warnings: 1 },
  ])('warns of repeated steps only if some have run: a refusal $refusal', async ({ handlerCount, ...expected }) => {
    const { context, delivery, handle } = setUp({ acknowledgment: new RecordingAcknowledgment() }, false, handlerCount);
    delivery.refused(BUSY, 'Orders.bill');
    delivery.refused(expected.escaped);
    await handle(fail);
    expect(context.warnOnce).toHaveBeenCalledTimes(expected.warnings);
  });

  it('is reported as dropped neither to a client that gets the error, nor after a filter has taken it', async () => {
    const [request, filtered] = [setUp({}, true), setUp({})];
    filtered.delivery.filtered(undefined);
    for (const { context, delivery, handle } of [request, filtered]) {
      delivery.refused(BUSY, 'Orders.bill');
      await handle(fail);
      expect(context.droppedEvents.report).not.toHaveBeenCalled();
    }
  });

  it.each([
    { kind: 'a request', wantsAnswer: true, args: [{}], reports: 0 },
    { kind: 'a request whose handler gets the context', wantsAnswer: true, args: [{}, {}], reports: 1 },
    { kind: 'a request that is the message itself', wantsAnswer: true, args: [{ ack: jest.fn() }], reports: 1 },
  ])('is reported if an unknown transport may wait for it: $kind', async ({ wantsAnswer, args, reports }) => {
    const { context, delivery, handle } = setUp({ hasUnknownProtocol: true }, wantsAnswer);
    delivery.handlerCalled(args);
    delivery.refused(BUSY, 'Orders.bill');
    await handle(fail);
    expect(context.droppedEvents.reportUnsettled).toHaveBeenCalledTimes(reports);
  });
});

describe('A refused event that a filter has taken', () => {
  const FILTER_TIMEOUT_MS = 120_000;

  /** Returns a function that delivers a further event to the same handler. */
  function consumer() {
    jest.useFakeTimers({ doNotFake: ['nextTick', 'setImmediate'] });
    onTestFinished(() => void jest.useRealTimers());
    const passiveFilters = new Set<string>();
    return async (error: Error, handler: () => unknown = () => undefined) => {
      const acknowledgment = new RecordingAcknowledgment();
      const { context, delivery, handle } = setUp({ acknowledgment });
      onTestFinished(() => acknowledgment.accept());
      context.passiveFilters = passiveFilters;
      delivery.refused(error, 'Orders.bill');
      delivery.filtered('the result of the filter');
      await handle(handler);
      return acknowledgment;
    };
  }

  it('is left to the filter, which may settle it later', async () => {
    const deliver = consumer();
    const first = await deliver(BUSY);
    await jest.advanceTimersByTimeAsync(FILTER_TIMEOUT_MS - 1);
    first.accept();
    await setImmediate();
    expect([first.outcomes, (await deliver(BUSY)).outcomes]).toEqual([['accepted'], []]);
  });

  it('is left to the filter again after that has turned out to be only slow', async () => {
    const deliver = consumer();
    const first = await deliver(BUSY);
    await jest.advanceTimersByTimeAsync(FILTER_TIMEOUT_MS);
    first.acceptLate!();
    expect((await deliver(BUSY)).outcomes).toEqual([]);
  });

  it('goes back to its queue at once if the filter passes an error on', async () => {
    expect((await consumer()(BUSY, fail)).outcomes).toEqual(['requeued']);
  });

  it('goes back if the filter leaves it unsettled, and so do the next ones with that kind of error', async () => {
    const deliver = consumer();
    const first = await deliver(BUSY);
    await jest.advanceTimersByTimeAsync(FILTER_TIMEOUT_MS);
    const next = await deliver(BUSY);
    const otherKind = await deliver(new LockUnavailableError('order', []));
    expect([first.outcomes, next.outcomes, otherKind.outcomes]).toEqual([['requeued'], ['requeued'], []]);
  });
});
