import { describe, expect, it, jest } from '@jest/globals';
import { setImmediate } from 'node:timers/promises';
import { NEVER, throwError, type Observable } from 'rxjs';
import { LockBusyError, LockOptionsError } from '../../../../lib/common/errors.js';
import type { Acknowledgment, Envelope, Settlement } from '../../../../lib/nest/internals/transports/transport.js';
import { Delivery, type DeliveryContext } from '../../../../lib/nest/messages/delivery.js';

const BUSY = new LockBusyError('order', undefined, 0);

class RecordingAcknowledgment implements Acknowledgment {
  readonly outcomes: string[] = [];
  readonly earlierDeliveries = 0;
  settlement: Settlement | undefined;
  #onSettled!: () => void;
  readonly settled = new Promise<void>((resolve) => (this.#onSettled = resolve));

  accept(): void {
    this.#settle('accepted', 'accepted');
  }

  requeue(): void {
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
function setUp(envelope: Envelope, wantsAnswer = false) {
  const open = new Set<Promise<void>>();
  const context = {
    droppedEvents: { report: jest.fn() },
    isClosing: false,
    hasUsedLock: false,
    deliveriesWithLock: new Set<Delivery>(),
    passiveFilters: new Set<string>(),
    warnOnce: () => undefined,
    keepOpenFor: (ended: Promise<void>) => {
      open.add(ended);
      void ended.then(() => open.delete(ended));
    },
    pause: jest.fn(async () => undefined),
  };
  const route = { pattern: 'ordered', handlerCount: 1 };
  const delivery = new Delivery(context as unknown as DeliveryContext, route, [], envelope, wantsAnswer);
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

describe('The server stays open for a message', () => {
  it('until a handler that has returned acknowledges it', async () => {
    const acknowledgment = new RecordingAcknowledgment();
    const { handle, keepsServerOpen } = setUp({ acknowledgment });
    await handle(() => undefined);
    expect([keepsServerOpen(), acknowledgment.outcomes]).toEqual([true, []]);
    acknowledgment.accept();
    await setImmediate();
    expect(keepsServerOpen()).toBe(false);
  });

  it('no longer if its handler has failed', async () => {
    const acknowledgment = new RecordingAcknowledgment();
    const { handle, keepsServerOpen } = setUp({ acknowledgment });
    await handle(fail);
    expect([keepsServerOpen(), acknowledgment.outcomes]).toEqual([false, []]);
  });

  it('no longer if nobody subscribes to its result', async () => {
    const { handle, keepsServerOpen } = setUp({ acknowledgment: new RecordingAcknowledgment() }, true);
    await handle(() => NEVER);
    expect(keepsServerOpen()).toBe(false);
  });

  it('until the subscription to its result ends', async () => {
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

describe('A refused event', () => {
  it('does not go back to its queue if the application acknowledges it during the pause', async () => {
    const acknowledgment = new RecordingAcknowledgment();
    const { context, delivery, handle } = setUp({ acknowledgment });
    context.pause.mockImplementation(async () => void acknowledgment.accept());
    delivery.refused(BUSY, 'Orders.bill');
    await handle(fail);
    expect(acknowledgment.outcomes).toEqual(['accepted']);
  });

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
});
