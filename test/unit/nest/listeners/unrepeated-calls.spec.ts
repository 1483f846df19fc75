import { describe, expect, it, jest } from '@jest/globals';
import { OnQueueCompleted } from '@nestjs/bull';
import { Injectable, Logger, Module, Scope, type Type } from '@nestjs/common';
import { CommandHandler, CqrsModule, EventBus, EventsHandler, ofType, Saga } from '@nestjs/cqrs';
import { EventEmitter2, EventEmitterModule, OnEvent } from '@nestjs/event-emitter';
import { Test } from '@nestjs/testing';
import {
  DistributedLockModule,
  LockBusyError,
  LockManager,
  MemoryStore,
  WithLock,
  type LockDefaults,
  type WithLockDecoratorOptions,
} from 'nestjs-fenced-lock';
import { FaultyStore, LockingTestingModule, ManualRuntime, withLocks } from 'nestjs-fenced-lock/testing';
import { map, type Observable } from 'rxjs';
import { eventually } from '../../../support/eventually.js';
import { FakeTransaction } from '../../../integration/nest/fake-transaction.js';
import { manualLocks, watch } from '../../../support/locks/manual-locks.js';
import { onTestFinished } from '../../../support/on-test-finished.js';

const TTL_MS = 30_000;
const LONG_MS = 10 * TTL_MS;

class Ordered {
  constructor(readonly id: number) {}
}
class Bill extends Ordered {}

/** The handlers of each kind, whose work is locked with these options. */
function createHandlers(options: WithLockDecoratorOptions) {
  const handled: number[] = [];
  const Locked = WithLock('customer', options);
  @Injectable()
  class Billing {
    @Locked
    async bill({ id }: Ordered): Promise<void> {
      handled.push(id);
    }
  }
  @Injectable()
  class Listener {
    @OnEvent('ordered')
    @Locked
    async bill({ id }: Ordered): Promise<void> {
      handled.push(id);
    }
  }
  @Injectable()
  class StrictListener {
    @OnEvent('ordered', { suppressErrors: false })
    @Locked
    async bill({ id }: Ordered): Promise<void> {
      handled.push(id);
    }
  }
  @Injectable()
  class ListenerWithoutLock {
    constructor(private readonly billing: Billing) {}

    @OnEvent('ordered')
    async bill(order: Ordered): Promise<void> {
      await Promise.resolve();
      await this.billing.bill(order);
    }
  }
  @EventsHandler(Ordered)
  class Handler {
    @Locked
    async handle({ id }: Ordered): Promise<void> {
      handled.push(id);
    }
  }
  @EventsHandler(Ordered)
  class HandlerWithoutLock {
    constructor(private readonly billing: Billing) {}

    async handle(order: Ordered): Promise<void> {
      await this.billing.bill(order);
    }
  }
  @EventsHandler(Ordered)
  @Injectable({ scope: Scope.REQUEST })
  class ScopedHandlerWithoutLock {
    constructor(private readonly billing: Billing) {}

    async handle(order: Ordered): Promise<void> {
      await this.billing.bill(order);
    }
  }
  @CommandHandler(Bill)
  class CommandOfSaga {
    @Saga()
    saga = (events: Observable<Ordered>) =>
      events.pipe(
        ofType(Ordered),
        map(({ id }) => new Bill(id)),
      );

    @Locked
    async execute({ id }: Bill): Promise<void> {
      handled.push(id);
    }
  }
  const kinds = { Listener, StrictListener, ListenerWithoutLock, Handler, HandlerWithoutLock, CommandOfSaga };
  return { handled, Billing, kinds: { ...kinds, ScopedHandlerWithoutLock } };
}

type Kind = keyof ReturnType<typeof createHandlers>['kinds'];
const KINDS: Kind[] = ['Listener', 'ListenerWithoutLock', 'Handler', 'HandlerWithoutLock', 'CommandOfSaga'];

async function startApplication(providers: Type[], locks: ReturnType<typeof DistributedLockModule.forRoot>) {
  const imports = [EventEmitterModule.forRoot(), CqrsModule.forRoot(), locks];
  const app = await Test.createTestingModule({ imports, providers }).compile();
  const errors: string[] = [];
  // The emitter logs the message of an error, and then its stack.
  const note = (line: unknown, stack?: unknown): void =>
    void errors.push(String(stack).includes('\n    at ') ? String(stack) : String(line));
  app.useLogger({ log() {}, warn() {}, error: note });
  await app.init();
  const emitter = app.get(EventEmitter2);
  const send = (id: number): void => {
    emitter.emit('ordered', new Ordered(id));
    void app.get(EventBus).publish(new Ordered(id));
  };
  return { app, errors, emitter, send, locks: app.get(LockManager) };
}

/** Another instance holds the key until the test calls `release`. */
async function start(kind: Kind, options: WithLockDecoratorOptions = {}, defaults: LockDefaults = {}, ...more: Type[]) {
  const { handled, Billing, kinds } = createHandlers(options);
  const clock = new ManualRuntime();
  const memory = new MemoryStore(clock);
  const store = new FaultyStore(memory);
  const services = kind.endsWith('WithoutLock') ? [Billing] : [];
  const module = LockingTestingModule.forRoot({ clock, store, defaults });
  const started = await startApplication([...services, kinds[kind], ...more], module);
  const elsewhere = await new LockManager(memory, {}, clock).acquire('customer');
  const release = async (): Promise<void> => {
    await elsewhere.release();
    await clock.advance(5000);
  };
  onTestFinished(() => release().then(() => started.app.close()));
  return { ...started, handled, clock, store, release, Billing, type: kinds[kind] };
}

describe.each(KINDS)('An event for a %s', (kind) => {
  it('waits for its key for longer than a ttl, and keeps its place', async () => {
    const { send, clock, release, handled, errors } = await start(kind);
    for (const id of [1, 2, 3, 4, 5, 6]) {
      send(id);
      await clock.advance(0.7 * TTL_MS);
    }
    expect(handled).toEqual([]);
    await release();
    expect([handled, errors]).toEqual([[1, 2, 3, 4, 5, 6], []]);
  });

  it('waits through an outage', async () => {
    const { send, clock, store, release, handled, errors } = await start(kind);
    await release();
    store.fail('acquire', 'reject');
    send(1);
    await clock.advance(LONG_MS);
    store.heal();
    await clock.advance(TTL_MS);
    expect([handled, errors]).toEqual([[1], []]);
  });

  it('waits on while its sender holds a lock, because that does not await it', async () => {
    const { send, clock, locks, release, handled, errors } = await start(kind);
    await locks.withLock('order', async () => {
      send(1);
      await clock.advance(2 * LONG_MS);
    });
    await release();
    expect([handled, errors]).toEqual([[1], []]);
  });

  it.each(['customer', 'order'])('waits on if its sender has released the key %s', async (key) => {
    const { send, clock, locks, release, handled, errors } = await start(kind);
    if (key === 'customer') await release();
    await locks.withLock(key, async () => {
      send(1);
      await clock.advance(1000);
    });
    await clock.advance(LONG_MS);
    await release();
    expect([handled, errors]).toEqual([[1], []]);
  });

  it('waits for the lock of its sender also with `reentrant`', async () => {
    const { send, clock, locks, release, handled, errors } = await start(kind, { reentrant: true });
    await release();
    await locks.withLock('customer', async () => {
      send(1);
      await clock.advance(1000);
      expect(handled).toEqual([]);
    });
    await clock.advance(1000);
    expect([handled, errors]).toEqual([[1], []]);
  });

  it('shares the lock of a leader with `reentrant`', async () => {
    const { send, clock, locks, release, handled } = await start(kind, { reentrant: true });
    await release();
    await locks.elect('customer', { onLeadershipAcquired: () => send(1) });
    await clock.advance(1000);
    expect(handled).toEqual([1]);
  });

  it.each<WithLockDecoratorOptions>([{ wait: 0 }, { wait: '1s' }, { onBusy: 'skip' }, { onBusy: 'throw' }])(
    'does not wait on with %j',
    async (options) => {
      const { send, clock, release, handled, errors } = await start(kind, options);
      send(1);
      await clock.advance(1000);
      await release();
      expect([handled, errors.length > 0]).toEqual([[], options.onBusy !== 'skip']);
    },
  );
});

describe('A listener', () => {
  it.each<[WithLockDecoratorOptions, LockDefaults]>([
    [{}, { wait: '1s' }],
    [{ slots: 1 }, {}],
    [{ once: ({ id }: Ordered) => String(id), rememberFor: '1d' }, {}],
    [{ mode: 'shared' }, {}],
  ])('with %j and the defaults %j waits without a limit', async (options, defaults) => {
    const { send, clock, release, handled } = await start('Listener', options, defaults);
    send(1);
    await clock.advance(LONG_MS);
    expect(handled).toEqual([]);
    await release();
    expect(handled).toEqual([1]);
  });

  it('waits for longer than a ttl if its event has values that are no objects', async () => {
    const { emitter, clock, release, handled, errors } = await start('Listener');
    emitter.emit('ordered', new Ordered(1), 'express', null);
    await clock.advance(LONG_MS);
    await release();
    expect([handled, errors]).toEqual([[1], []]);
  });

  it('whose promise nobody reads logs a lock error, and rejects only with the errors of its work', async () => {
    using logged = jest.spyOn(Logger.prototype, 'error').mockReturnValue();
    class Bills {
      @OnQueueCompleted()
      @WithLock('customer', { onBusy: 'throw' })
      async bill(): Promise<void> {
        throw new RangeError();
      }
    }
    const { locks } = manualLocks();
    const bills = withLocks(new Bills(), locks);
    await expect(bills.bill()).rejects.toThrow(RangeError);
    await locks.acquire('customer');
    await expect(bills.bill()).resolves.toBeUndefined();
    expect(logged.mock.calls).toEqual([[expect.stringContaining('Bills.bill')]]);
  });

  it('with `suppressErrors: false` logs a lock error below `emit`, where a rejection would end the process', async () => {
    const { emitter, clock, errors } = await start('StrictListener', { onBusy: 'throw' });
    const listener = jest.fn(emitter.listeners('ordered')[0]!);
    emitter.removeAllListeners('ordered').on('ordered', listener);
    emitter.emit('ordered', new Ordered(1));
    const call = watch(Promise.resolve(listener.mock.results[0]!.value));
    await clock.advance(0);
    expect([call.outcome, errors]).toEqual([{ value: undefined }, [expect.stringContaining('StrictListener.bill')]]);
  });

  it('logs and counts each event beyond `maxWaiting`', async () => {
    const { send, clock, release, handled, errors } = await start('Listener', { maxWaiting: 2 });
    for (const id of [1, 2, 3, 4, 5]) send(id);
    await clock.advance(0);
    await release();
    expect(handled).toEqual([1, 2]);
    expect(errors.map((line) => line.split('. ')[0])).toEqual(
      [1, 2, 3].map((count) => `Dropped an event for Listener.bill (${count} so far)`),
    );
  });

  it('passes a refusal on to a direct caller, and with `suppressErrors: false` to `emitAsync`', async () => {
    const direct = await start('Listener', { wait: 0 });
    await expect(direct.app.get(direct.type).bill(new Ordered(1))).rejects.toThrow(LockBusyError);
    const { emitter } = await start('StrictListener', { wait: 0 });
    await expect(emitter.emitAsync('ordered', new Ordered(1))).rejects.toThrow(LockBusyError);
  });

  it.each(['emit', 'emitAsync'] as const)('passes a refusal on to a direct caller below %s', async (method) => {
    const outcomes: unknown[] = [];
    const note = (call: Promise<unknown>) => call.catch((error: unknown) => error).then((each) => outcomes.push(each));
    class Orders {
      @OnEvent('placed')
      async bill(): Promise<void> {
        await note(app.get(type).bill(new Ordered(1)));
      }

      @OnEvent('placed')
      @WithLock('{0}', { wait: 0 })
      async split(key: string): Promise<void> {
        if (key === 'order') await note(this.split('customer'));
      }
    }
    const { app, type, emitter, errors } = await start('Listener', { wait: 0 }, {}, Orders);
    emitter.on('placed', () => void note(app.get(type).bill(new Ordered(2))));
    await emitter[method]('placed', 'order');
    await eventually(() => expect(outcomes).toHaveLength(3));
    expect([outcomes, errors.filter((line) => line.startsWith('Dropped'))]).toEqual([
      [1, 2, 3].map(() => expect.any(LockBusyError)),
      [],
    ]);
  });

  it('fails at once if its sender holds its key and awaits it', async () => {
    const { emitter, locks, release, errors } = await start('Listener');
    await release();
    await locks.withLock('customer', async () => void (await emitter.emitAsync('ordered', new Ordered(1))));
    expect(errors).toEqual([expect.stringMatching(/^Dropped an event .*`reentrant: true`/)]);
  });

  it.each([
    ['emitAsync', [], 'Listener'],
    ['emitAsync', [], 'ListenerWithoutLock'],
    ['emit', [1], 'Listener'],
    ['emit', [1], 'ListenerWithoutLock'],
  ] as const)('that %s starts under a lock handles %j after ten ttls: %s', async (method, expected, kind) => {
    const { emitter, clock, locks, release, handled } = await start(kind);
    await locks.withLock('order', async () => {
      void emitter[method]('ordered', new Ordered(1));
      await clock.advance(LONG_MS + TTL_MS);
    });
    await release();
    expect(handled).toEqual(expected);
  });

  it('waits for only ten ttls for a key that the transaction of its sender keeps', async () => {
    const { emitter, clock, locks, release, errors } = await start('Listener');
    class Orders {
      @WithLock('customer')
      async save(_tx: unknown): Promise<void> {}
    }
    await release();
    const tx = new FakeTransaction();
    await withLocks(new Orders(), locks).save(tx);
    const sent = watch(emitter.emitAsync('ordered', new Ordered(1)));
    await clock.advance(LONG_MS);
    const { outcome } = sent;
    await tx.commit();
    expect(outcome).not.toBe('pending');
    expect(errors).toContainEqual(expect.stringContaining('pass that transaction to this call'));
  });

  it('waits without a limit for a key that the transaction of other code keeps', async () => {
    const { emitter, clock, locks, release, errors } = await start('Listener');
    class Orders {
      @WithLock('customer')
      async save(_tx: unknown): Promise<void> {}
    }
    await release();
    const tx = new FakeTransaction();
    // As with a real transaction, the callback begins after an `await`.
    await Promise.resolve().then(() => withLocks(new Orders(), locks).save(tx));
    const sent = watch(emitter.emitAsync('ordered', new Ordered(1)));
    await clock.advance(LONG_MS);
    const { outcome } = sent;
    await tx.commit();
    await clock.advance(1000);
    expect(outcome).toBe('pending');
    expect(sent.outcome).toHaveProperty('value');
    expect(errors).toEqual([]);
  });

  it('waits for only ten ttls for a key that it has taken with `acquire` itself', async () => {
    @Injectable()
    class Careless {
      constructor(private readonly locks: LockManager) {}

      @OnEvent('careless')
      async run(): Promise<void> {
        await using _ = await this.locks.acquire('own');
        await this.locks.withLock('own', () => undefined);
      }
    }
    const { emitter, clock, errors } = await start('Listener', {}, {}, Careless);
    emitter.emit('careless');
    await clock.advance(LONG_MS);
    expect(errors).toEqual([expect.stringContaining('with `acquire`')]);
  });

  it('lets the code that outlives it wait for only one ttl, so that a timer builds no backlog', async () => {
    let callLater!: () => void;
    let outcome: ReturnType<typeof watch> | undefined;
    @Injectable()
    class Starter {
      constructor(private readonly locks: LockManager) {}

      @OnEvent('started')
      start(): void {
        const later = new Promise<void>((resolve) => (callLater = resolve));
        outcome = watch(later.then(() => this.locks.acquire('customer')));
      }
    }
    const { emitter, clock } = await start('Listener', {}, {}, Starter);
    await emitter.emitAsync('started');
    callLater();
    await clock.advance(TTL_MS - 100);
    expect(outcome?.outcome).toBe('pending');
    await clock.advance(200);
    expect(outcome?.outcome).toEqual({ error: expect.any(LockBusyError) });
  });

  it('is not dropped if a limiter starts its task in the async context of a listener that has ended', async () => {
    const tasks: (() => Promise<void>)[] = [];
    /** Like version 3 of p-limit, it starts the next task in the context of the previous one. */
    const runNext = (): void =>
      void tasks
        .shift()?.()
        .finally(() => setImmediate(runNext));
    @Injectable()
    class Limited {
      @OnEvent('limited')
      bill(order: Ordered): Promise<void> {
        return new Promise((resolve, reject) => {
          tasks.push(() => (order.id === 0 ? Promise.resolve() : app.get(Billing).bill(order)).then(resolve, reject));
          if (order.id === 0) runNext();
        });
      }
    }
    const { app, Billing, emitter, clock, release, handled } = await start('ListenerWithoutLock', {}, {}, Limited);
    for (const id of [0, 1]) emitter.emit('limited', new Ordered(id));
    await eventually(() => expect(tasks).toEqual([]));
    await clock.advance(1000);
    await release();
    expect(handled).toEqual([1]);
  });
});

describe('An event of CQRS, which its sender cannot await,', () => {
  const kinds: Kind[] = ['Handler', 'HandlerWithoutLock', 'ScopedHandlerWithoutLock'];

  it.each(kinds)('waits on beside a lock from `acquire`: %s', async (kind) => {
    const { send, clock, locks, release, handled } = await start(kind);
    const lock = await locks.acquire('order');
    send(1);
    await clock.advance(LONG_MS);
    await lock.release();
    await release();
    expect(handled).toEqual([1]);
  });
});

it('An event of CQRS 10, whose bus binds the instance of a handler, waits for the key of a service', async () => {
  type Handler = { handle(event: Ordered): Promise<void> };
  class OldEventBus {
    readonly commandBus = {};
    readonly moduleRef = {};
    readonly handlers: Handler[] = [];
    registerSagas(): void {}
    bind(handler: Handler): void {
      this.handlers.push(handler);
    }
  }
  @Module({ providers: [OldEventBus] })
  class CqrsModule {}
  const { Billing, kinds, handled } = createHandlers({});
  const clock = new ManualRuntime();
  const imports = [CqrsModule, LockingTestingModule.forRoot({ clock })];
  const app = await (await Test.createTestingModule({ imports, providers: [Billing] }).compile()).init();
  onTestFinished(() => app.close());
  const bus = app.get(OldEventBus);
  bus.bind(new kinds.HandlerWithoutLock(app.get(Billing)));

  const lock = await app.get(LockManager).acquire('customer');
  watch(bus.handlers[0]!.handle(new Ordered(1)));
  await clock.advance(1000);
  await lock.release();
  await clock.advance(5000);
  expect(handled).toEqual([1]);
});

describe('A listener whose sender is in a transaction', () => {
  /** Like the provider of `@nestjs-cls/transactional`. */
  @Injectable()
  class TransactionHost {
    tx: FakeTransaction | undefined;
    withoutTransaction(): void {}
    isTransactionActive(): boolean {
      return this.tx !== undefined;
    }
  }

  it.each([
    ['a provider', false, []],
    ['a provider', true, [1]],
    ['the event', false, []],
    ['the event', true, [1]],
  ])('that %s has, and that has ended after one ttl: %s, handles %j', async (place, hasEnded, expected) => {
    const { app, emitter, clock, release, handled } = await start('Listener', {}, {}, TransactionHost);
    const tx = new FakeTransaction();
    if (place === 'a provider') app.get(TransactionHost).tx = tx;
    void emitter.emitAsync('ordered', place === 'a provider' ? { id: 1 } : { id: 1, tx });
    await clock.advance(1000);
    if (hasEnded) await tx.commit();
    await clock.advance(TTL_MS);
    await release();
    expect(handled).toEqual(expected);
  });
});

describe("A method with `onBusy: 'skip'`", () => {
  it.each([
    [undefined, { value: undefined }],
    ['1m', 'pending'],
  ] as const)('ignores the `wait` of the module, and follows its own: %s', async (wait, outcome) => {
    const { app, Billing, clock } = await start(
      'ListenerWithoutLock',
      { onBusy: 'skip', ...(wait && { wait }) },
      { wait: '1h' },
    );
    const billed = watch(app.get(Billing).bill(new Ordered(1)));
    await clock.advance(0);
    expect(billed.outcome).toEqual(outcome);
  });
});

describe('A shutdown', () => {
  async function startWithTimeout(kind: Kind, ...more: Type[]) {
    const { Billing, kinds } = createHandlers({});
    const store = new MemoryStore();
    const lock = await new LockManager(store).acquire('customer');
    onTestFinished(() => lock.release());
    const module = DistributedLockModule.forRoot({ store, shutdownTimeout: '100ms' });
    return startApplication([Billing, kinds[kind], ...more], module);
  }

  it.each<Kind>(['Listener', 'Handler'])('logs each event for a %s that still waits at its end', async (kind) => {
    const { app, send, errors } = await startWithTimeout(kind);
    for (const id of [1, 2]) send(id);
    await app.close();
    const dropped = () => errors.filter((line) => line.startsWith('Dropped'));
    await eventually(() =>
      expect(dropped()).toEqual([1, 2].map((count) => expect.stringMatching(`${count} so far.*shutting down`))),
    );
  });

  it.each<Kind>(['Listener', 'ListenerWithoutLock'])(
    'logs an event for a %s before a signal ends the process',
    async (kind) => {
      @Injectable()
      class LateSender {
        constructor(private readonly emitter: EventEmitter2) {}

        onApplicationShutdown(): void {
          this.emitter.emit('ordered', new Ordered(1));
        }
      }
      const { app, errors } = await startWithTimeout(kind, LateSender);
      await (app.close as (signal: string) => Promise<void>)('SIGTERM');
      expect(errors).toEqual([expect.stringContaining(`Dropped an event for ${kind}.bill (1 so far)`)]);
    },
  );
});
