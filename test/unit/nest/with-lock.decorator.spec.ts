import { describe, expect, it, jest } from '@jest/globals';
import { Logger, SetMetadata } from '@nestjs/common';
import {
  FencingToken,
  LockBusyError,
  LockLostError,
  LockManager,
  LockOptionsError,
  MemoryStore,
  WithLock,
  type Lock,
} from 'nestjs-fenced-lock';
import { FaultyStore, withLocks } from 'nestjs-fenced-lock/testing';
import { defer, EMPTY, firstValueFrom, lastValueFrom, NEVER, Observable, of, Subject, throwError, toArray } from 'rxjs';
import { managerProperty } from '../../../lib/nest/decorators/inject-lock-manager.decorator.js';
import { deferred } from '../../integration/nest/deferred.js';

Logger.overrideLogger(false);

const store = new MemoryStore();
const manager = new LockManager(store);
const elsewhere = new LockManager(store);

/** What Nest does with every instance it makes. */
function made<T extends object>(Class: new () => T, name?: string): T {
  return Object.assign(new Class(), { [managerProperty(name)]: manager });
}

const tick = (): MethodDecorator => SetMetadata('SCHEDULER_TYPE', 1);

it('@WithLock names each method whose ttl may be meant as milliseconds, and its calls do not warn again', async () => {
  using warn = jest.spyOn(process, 'emitWarning').mockReturnValue();
  class Billing {
    @WithLock('bill', { ttl: 30_000 })
    async bill(): Promise<void> {}
    @WithLock('remind', { ttl: 30_000 })
    async remind(): Promise<void> {}
  }
  await made(Billing).bill();
  expect(warn.mock.calls.map(([text]) => text)).toEqual(
    ['bill', 'remind'].map((name) => expect.stringContaining(`Billing.${name}. The ttl 30000 has no unit`)),
  );
});

describe('@WithLock on a method that returns a promise', () => {
  it('holds the lock until the promise settles, and returns the result', async () => {
    const gate = deferred<string>();
    class Service {
      @WithLock('promise')
      async run(): Promise<string> {
        return gate.promise;
      }
    }
    const result = made(Service).run();
    await expect(elsewhere.acquire('promise')).rejects.toThrow(LockBusyError);
    gate.resolve('done');
    await expect(result).resolves.toBe('done');
    await expect(manager.isLocked('promise')).resolves.toBe(false);
  });

  it('releases the lock after an error, and rejects with that error', async () => {
    class Service {
      @WithLock('failing')
      async run(): Promise<void> {
        throw new RangeError('business');
      }
    }
    await expect(made(Service).run()).rejects.toThrow(new RangeError('business'));
    await expect(manager.isLocked('failing')).resolves.toBe(false);
  });

  it('rejects a second call while the first one runs', async () => {
    const gate = deferred();
    class Service {
      @WithLock('busy')
      async run(): Promise<void> {
        return gate.promise;
      }
    }
    const service = made(Service);
    const first = service.run();
    await expect(service.run()).rejects.toThrow(LockBusyError);
    gate.resolve();
    await first;
  });

  it('labels its locks with the template, the name of the method if the key is a function, or the label option', async () => {
    class Service {
      @WithLock('order:{0}')
      async byTemplate(_id: string): Promise<void> {}

      @WithLock(['from:{0}', 'to:{1}'])
      async byTemplates(_from: string, _to: string): Promise<void> {}

      @WithLock((id: string) => `order:${id}`)
      async byFunction(_id: string): Promise<void> {}

      @WithLock('order:{0}', { label: 'orders' })
      async byLabel(_id: string): Promise<void> {}

      @WithLock(Array.from({ length: 20 }, (_, index) => `a-long-template:${index}`))
      async byMany(): Promise<void> {}
    }
    const labels: (string | undefined)[] = [];
    const stop = manager.on('granted', ({ label }) => labels.push(label));
    const service = made(Service);
    await service.byTemplate('a-customer');
    await service.byTemplates('x', 'y');
    await service.byFunction('a-customer');
    await service.byLabel('a-customer');
    await service.byMany();
    stop();
    expect(labels.slice(0, 4)).toEqual(['order:{0}', 'from:{0} + to:{1}', 'Service.byFunction', 'orders']);
    expect(labels[4]).toMatch(/^a-long-template:0 \+ .*…$/);
    expect(labels[4]).toHaveLength(128);
  });

  it('gets its keys from a template, several templates or a function', async () => {
    const keys: unknown[] = [];
    class Service {
      @WithLock('user:{0}')
      async one(_id: string): Promise<void> {
        keys.push(LockManager.current()?.keys);
      }
      @WithLock(['account:{0}', 'account:{1}'])
      async two(_from: string, _to: string): Promise<void> {
        keys.push(LockManager.current()?.keys);
      }
      @WithLock((order: { id: number }) => `order:${order.id}`)
      async computed(_order: { id: number }): Promise<void> {
        keys.push(LockManager.current()?.keys);
      }
    }
    const service = made(Service);
    await service.one('a:b');
    await service.two('z', 'a');
    await service.computed({ id: 5 });
    expect(keys).toEqual([['user:a%3Ab'], ['account:a', 'account:z'], ['order:5']]);
  });

  it('refuses text for a number that is not in its shortest form', async () => {
    class Service {
      @WithLock('ticket:{0}')
      async one(_id: number): Promise<unknown> {
        return LockManager.current()?.keys;
      }
      @WithLock(['ticket:{0}', 'ticket:{1}'])
      async two(_id: string, _other?: number): Promise<unknown> {
        return LockManager.current()?.keys;
      }
    }
    const service = made(Service);
    await expect(service.one('05' as never)).rejects.toThrow(/"ticket:\{0\}": \{0\} is declared as a number/);
    await expect(service.two('05', '05' as never)).rejects.toThrow(/"ticket:\{1\}": \{1\} is declared as a number/);
    await expect(service.two('05', '5' as never)).resolves.toEqual(['ticket:05', 'ticket:5']);
  });

  describe('can use properties of the instance in the key, so that subclasses have different keys:', () => {
    abstract class SyncJob {
      abstract readonly name: string;

      @WithLock('sync:{this.name}')
      async byTemplate(): Promise<unknown> {
        return LockManager.current()?.keys;
      }

      @WithLock(['sync:{this.name}:{0}', 'class:{this.constructor.name}'])
      async byTemplates(_id: string): Promise<unknown> {
        return LockManager.current()?.keys;
      }

      @WithLock(function (this: SyncJob, id: string) {
        return `sync:${this.name}:${id}`;
      })
      async byFunction(_id: string): Promise<unknown> {
        return LockManager.current()?.keys;
      }

      @WithLock('sync:{this.name}')
      byStream(): Observable<unknown> {
        return defer(() => of(LockManager.current()?.keys));
      }
    }
    class Orders extends SyncJob {
      readonly name = 'orders';
    }
    class Users extends SyncJob {
      get name(): string {
        return 'users';
      }
    }

    it.each([
      ['a plain instance', <T extends object>(instance: T): T => instance],
      ['a proxy', <T extends object>(instance: T): T => new Proxy(instance, {})],
    ])('%s', async (_, wrap) => {
      const orders = wrap(made(Orders));
      const users = wrap(made(Users));
      await expect(orders.byTemplate()).resolves.toEqual(['sync:orders']);
      await expect(users.byTemplate()).resolves.toEqual(['sync:users']);
      await expect(users.byTemplates('7')).resolves.toEqual(['class:Users', 'sync:users:7']);
      await expect(users.byFunction('7')).resolves.toEqual(['sync:users:7']);
      await expect(lastValueFrom(orders.byStream())).resolves.toEqual(['sync:orders']);
    });

    it('two subclasses run at the same time', async () => {
      await using _ = await elsewhere.acquire('sync:orders');
      await expect(made(Orders).byTemplate()).rejects.toThrow(LockBusyError);
      await expect(made(Users).byTemplate()).resolves.toEqual(['sync:users']);
    });
  });

  it('rejects instead of throwing if the key is invalid', async () => {
    class Service {
      @WithLock('user:{0.id}')
      async templated(_user?: object): Promise<void> {}
      @WithLock(() => 5 as unknown as string)
      async wrong(): Promise<void> {}
      @WithLock(() => {
        throw new RangeError('no key');
      })
      async failing(): Promise<void> {}
    }
    const service = made(Service);
    await expect(service.templated()).rejects.toThrow(LockOptionsError);
    await expect(service.wrong()).rejects.toThrow(LockOptionsError);
    await expect(service.failing()).rejects.toThrow(new RangeError('no key'));
  });

  it('waits for a thenable that is not a promise', async () => {
    const gate = deferred<string>();
    class Query implements PromiseLike<string> {
      then: PromiseLike<string>['then'] = (resolved, rejected) => gate.promise.then(resolved, rejected);
    }
    class Service {
      @WithLock('thenable')
      run(): Promise<string> {
        return new Query() as unknown as Promise<string>;
      }
    }
    const result = made(Service).run();
    await expect(elsewhere.tryAcquire('thenable')).resolves.toBeNull();
    gate.resolve('row');
    await expect(result).resolves.toBe('row');
  });

  it('uses the lock manager of each instance', async () => {
    class Service {
      @WithLock('apart')
      async run(work: () => Promise<unknown>): Promise<unknown> {
        return work();
      }
    }
    const other = Object.assign(new Service(), { [managerProperty()]: new LockManager(new MemoryStore()) });
    await expect(
      made(Service)
        .run(() => other.run(async () => 'both'))
        .catch((error: Error) => error),
    ).resolves.toBe('both');
  });

  it('keeps the name, length, properties and metadata of the method', () => {
    const extra = Symbol('extra');
    const own: MethodDecorator = (_target, _name, descriptor) =>
      void Object.assign(descriptor.value as object, { [extra]: 'own' });
    class Service {
      @WithLock('kept')
      @SetMetadata('below', 1)
      @own
      async run(_a: string, _b: string): Promise<void> {}
    }
    const { run } = Service.prototype;
    expect([run.name, run.length, Reflect.get(run, extra)]).toEqual(['run', 2, 'own']);
    expect(Reflect.getMetadata('below', run)).toBe(1);
  });

  it("rejects with LockLostError if the lock was lost, unless onLost is 'ignore'", async () => {
    class Service {
      @WithLock('lost', { ttl: '100ms', autoRenew: false })
      async strict(): Promise<string> {
        return stolen();
      }
      @WithLock('lost', { ttl: '100ms', autoRenew: false, onLost: 'ignore' })
      async lax(): Promise<string> {
        return stolen();
      }
    }
    async function stolen(): Promise<string> {
      const { signal } = LockManager.current() as Lock;
      await new Promise((resolve) => signal.addEventListener('abort', resolve));
      return 'result';
    }
    await expect(made(Service).strict()).rejects.toMatchObject({ name: 'LockLostError', result: 'result' });
    await expect(made(Service).lax()).resolves.toBe('result');
  });
});

describe('@WithLock when the key is busy', () => {
  class Service {
    ran: string[] = [];
    @WithLock('taken')
    @tick()
    async tickBelow(): Promise<string> {
      this.ran.push('tickBelow');
      return 'ran';
    }
    @tick()
    @WithLock('taken')
    async tickAbove(): Promise<string> {
      this.ran.push('tickAbove');
      return 'ran';
    }
    @WithLock('taken')
    @SetMetadata('EVENT_LISTENER_METADATA', [])
    async event(): Promise<string> {
      this.ran.push('event');
      return 'ran';
    }
    @tick()
    @WithLock('taken', { onBusy: 'throw' })
    async strictTick(): Promise<string> {
      return 'ran';
    }
    @WithLock('taken', { onBusy: 'skip' })
    async skipping(): Promise<string> {
      this.ran.push('skipping');
      return 'ran';
    }
    @WithLock('taken')
    async plain(): Promise<string> {
      return 'ran';
    }
    @tick()
    @WithLock('outer')
    async busyInside(): Promise<void> {
      await elsewhere.acquire('taken');
    }
  }

  it("skips scheduled methods, event listeners and methods with onBusy 'skip', and rejects for all others", async () => {
    const service = made(Service);
    await using _ = await elsewhere.acquire('taken');
    await expect(service.tickBelow()).resolves.toBeUndefined();
    await expect(service.tickAbove()).resolves.toBeUndefined();
    await expect(service.event()).resolves.toBeUndefined();
    await expect(service.skipping()).resolves.toBeUndefined();
    await expect(service.strictTick()).rejects.toThrow(LockBusyError);
    await expect(service.plain()).rejects.toThrow(LockBusyError);
    expect(service.ran).toEqual([]);
  });

  it('runs scheduled methods and event listeners if the key is free', async () => {
    const service = made(Service);
    await expect(service.tickAbove()).resolves.toBe('ran');
    await expect(service.event()).resolves.toBe('ran');
  });

  it('does not skip a LockBusyError that the method itself throws', async () => {
    await using _ = await elsewhere.acquire('taken');
    await expect(made(Service).busyInside()).rejects.toThrow(LockBusyError);
  });

  it('skips scheduled methods during a shutdown, and rejects for all others', async () => {
    const closed = new LockManager(new MemoryStore());
    await closed.shutdown();
    const service = Object.assign(new Service(), { [managerProperty()]: closed });
    await expect(service.tickAbove()).resolves.toBeUndefined();
    await expect(service.plain()).rejects.toMatchObject({ code: 'LOCK_SHUTDOWN' });
    await expect(service.skipping()).rejects.toMatchObject({ code: 'LOCK_SHUTDOWN' });
  });

  it('skips scheduled methods while the store is unavailable, and rejects for event listeners and all others', async () => {
    class Handlers extends Service {
      @tick()
      @WithLock('key', { onBusy: 'throw' })
      async throwingTick(): Promise<void> {}
    }
    const store = new FaultyStore(new MemoryStore());
    store.fail('acquire', 'reject');
    const service = withLocks(new Handlers(), new LockManager(store));
    await expect(service.tickAbove()).resolves.toBeUndefined();
    for (const call of [service.throwingTick(), service.event(), service.skipping(), service.plain()]) {
      await expect(call).rejects.toMatchObject({ code: 'LOCK_UNAVAILABLE' });
    }
  });
});

describe('@WithLock on a method that returns an Observable', () => {
  class Service {
    calls = 0;
    constructor(readonly source: Observable<unknown> = of('a', 'b')) {}
    @WithLock('stream')
    stream(): Observable<unknown> {
      this.calls++;
      return this.source;
    }
    @WithLock('stream', { wait: '30s' })
    patient(): Observable<unknown> {
      return this.source;
    }
    @WithLock('stream', { onBusy: 'skip' })
    skipping(): Observable<unknown> {
      return this.source;
    }
    @WithLock('short', { ttl: '100ms', autoRenew: false })
    short(): Observable<unknown> {
      return this.source;
    }
    @WithLock('short', { ttl: '100ms', autoRenew: false, onLost: 'ignore' })
    lax(): Observable<unknown> {
      return this.source;
    }
  }
  const serving = (source: Observable<unknown>): Service =>
    Object.assign(new Service(source), { [managerProperty()]: manager });
  const freed = async (key: string): Promise<void> => {
    await using _ = await elsewhere.acquire(key, { wait: '20s' });
  };

  it('calls the method for each subscription, and not before', async () => {
    const service = serving(of('a', 'b'));
    const stream = service.stream();
    expect(service.calls).toBe(0);
    await expect(lastValueFrom(stream.pipe(toArray()))).resolves.toEqual(['a', 'b']);
    await expect(lastValueFrom(stream.pipe(toArray()))).resolves.toEqual(['a', 'b']);
    expect(service.calls).toBe(2);
  });

  it('releases the lock before the Observable completes', async () => {
    const source = new Subject<string>();
    const seen = firstValueFrom(source);
    const done = lastValueFrom(serving(source).stream());
    while (!source.observed) await new Promise(setImmediate);
    await expect(elsewhere.tryAcquire('stream')).resolves.toBeNull();
    source.next('only');
    source.complete();
    await expect(Promise.all([seen, done])).resolves.toEqual(['only', 'only']);
    await expect(manager.isLocked('stream')).resolves.toBe(false);
  });

  it('releases the lock when the Observable fails, and passes the error on', async () => {
    const failing = throwError(() => new RangeError('business'));
    await expect(lastValueFrom(serving(failing).stream())).rejects.toThrow(new RangeError('business'));
    await expect(manager.isLocked('stream')).resolves.toBe(false);
  });

  it('releases the lock when the subscriber unsubscribes', async () => {
    const source = new Subject<string>();
    const subscription = serving(source).stream().subscribe();
    while (!source.observed) await new Promise(setImmediate);
    subscription.unsubscribe();
    expect(source.observed).toBe(false);
    await freed('stream');
  });

  it('leaves no lock behind when the subscriber unsubscribes while the call waits, or while the store responds', async () => {
    const held = await elsewhere.acquire('stream');
    const service = serving(NEVER);
    const waiting = service.patient().subscribe();
    await new Promise(setImmediate);
    waiting.unsubscribe();
    await held.release();
    service.stream().subscribe().unsubscribe();
    await freed('stream');
    expect(service.calls).toBe(0);
  });

  it('stops waiting when the subscriber unsubscribes', () => {
    const signals: (AbortSignal | undefined)[] = [];
    const endless = {
      withLock: (_keys: string, options: { signal?: AbortSignal }) => {
        signals.push(options.signal);
        return new Promise(() => undefined);
      },
    };
    const service = Object.assign(new Service(), { [managerProperty()]: endless });
    const waiting = service.patient().subscribe();
    expect(signals.map((signal) => signal?.aborted)).toEqual([false]);
    waiting.unsubscribe();
    expect(signals.map((signal) => signal?.aborted)).toEqual([true]);
  });

  it('fails when the key is busy, without calling the method', async () => {
    await using _ = await elsewhere.acquire('stream');
    const service = serving(EMPTY);
    await expect(lastValueFrom(service.stream())).rejects.toThrow(LockBusyError);
    expect(service.calls).toBe(0);
    await expect(lastValueFrom(service.skipping())).resolves.toBeUndefined();
  });

  it('runs the subscription in the context of the lock', async () => {
    const source = defer(async () => LockManager.current()?.key);
    await expect(lastValueFrom(serving(source).stream())).resolves.toBe('stream');
  });

  it("fails with LockLostError as soon as the lock is lost, unless onLost is 'ignore'", async () => {
    const endless = new Subject<string>();
    await expect(lastValueFrom(serving(endless).short())).rejects.toThrow(LockLostError);
    expect(endless.observed).toBe(false);

    const source = new Subject<string>();
    const result = lastValueFrom(serving(source).lax());
    while (!source.observed) await new Promise(setImmediate);
    while (await elsewhere.isLocked('short')) await new Promise(setImmediate);
    source.next('after the loss');
    source.complete();
    await expect(result).resolves.toBe('after the loss');
  });
});

describe('@WithLock refuses', () => {
  const onMethod = (define: () => unknown, message: RegExp): void => {
    expect(define).toThrow(LockOptionsError);
    expect(define).toThrow(message);
  };

  it('a static method', () => {
    onMethod(() => {
      class Service {
        @WithLock('key')
        static async run(): Promise<void> {}
      }
      return Service;
    }, /Service\.run.*static.*instance method/);
  });

  it('a method that is declared to return a value synchronously', () => {
    onMethod(() => {
      class Service {
        // @ts-expect-error a method that is not async
        @WithLock('key')
        run(): string {
          return '';
        }
      }
      return Service;
    }, /Service\.run.*returns String.*make it async/);
  });

  it('a generator', () => {
    onMethod(() => {
      class Service {
        // @ts-expect-error a generator
        @WithLock('key')
        async *run(): AsyncGenerator<number> {
          yield 1;
        }
      }
      return Service;
    }, /generator/);
  });

  it('a second @WithLock on the same method, even through another wrapper', () => {
    const rewrap = (_target: object, _name: string, descriptor: PropertyDescriptor): void => {
      const inner = descriptor.value as () => unknown;
      descriptor.value = () => inner();
    };
    onMethod(() => {
      class Service {
        @WithLock('outer')
        @rewrap
        @WithLock('inner')
        async run(): Promise<void> {}
      }
      return Service;
    }, /already has @WithLock.*array of keys/);
  });

  it('a getter', () => {
    onMethod(() => {
      class Service {
        // @ts-expect-error a getter
        @WithLock('key')
        get run(): Promise<void> {
          return Promise.resolve();
        }
      }
      return Service;
    }, /not a method/);
  });

  it.each([
    ['an unreadable template', '{id}', {}],
    ['an empty list', [], {}],
    ['no key', undefined, {}],
    ['an unknown option', 'key', { tll: 5 }],
    ['a ttl of 0', 'key', { ttl: 0 }],
    ['an unknown onBusy', 'key', { onBusy: 'wait' }],
    ['slots that are not a number', 'key', { slots: '4' }],
    ['slots with several keys', ['a', 'b'], { slots: 4 }],
    ['slots with once', 'key', { slots: 4, once: '{0}' }],
    ['an unknown mode', 'key', { mode: 'read' }],
    ['a shared mode with several keys', ['a', 'b'], { mode: 'shared' }],
    ['a shared mode with once', 'key', { mode: 'shared', once: '{0}' }],
    ['a signal', 'key', { signal: new AbortController().signal }],
    ['an empty manager name', 'key', { manager: '' }],
    ['options that are not an object', 'key', 5],
    ['options that are null', 'key', null],
  ])('%s, when the decorator is applied', (_, key, options) => {
    expect(() => WithLock(key as string, options as object)).toThrow(LockOptionsError);
  });

  it('synchronous methods, key functions with other arguments, and a signal at compile time', () => {
    const types = (): unknown => {
      class Service {
        // @ts-expect-error the key function takes a number, the method a string
        @WithLock((id: number) => `user:${id}`)
        async wrong(_id: string): Promise<void> {}
        // @ts-expect-error one signal for all calls
        @WithLock('key', { signal: new AbortController().signal })
        async signal(): Promise<void> {}
        // @ts-expect-error the key function is for instances of another class
        @WithLock(function (this: { name: string }) {
          return this.name;
        })
        async stranger(): Promise<void> {}
        @WithLock((id: string) => ['a', id])
        async fine(_id: string, _token: number): Promise<void> {}
      }
      return Service;
    };
    expect(types).toThrow(LockOptionsError);
  });

  it('a call on an instance that Nest did not create, and the error says what to import', async () => {
    class Service {
      @WithLock('key')
      async run(): Promise<void> {}
      @WithLock('key', { manager: 'billing' })
      async named(): Promise<void> {}
      @WithLock('key')
      stream(): Observable<number> {
        return of(1);
      }
    }
    const service = new Service();
    await expect(service.run()).rejects.toThrow(
      /Service\.run.*In a test, call withLocks\(instance\).*LockingTestingModule\.forRoot\(\).*DistributedLockModule\.forRoot\(\)/,
    );
    await expect(service.named()).rejects.toThrow(/forRoot\(\{ name: "billing" \}\)/);
    await expect(lastValueFrom(service.stream())).rejects.toThrow(/In a test, call withLocks/);
    await expect(Reflect.apply(service.run, undefined, [])).rejects.toThrow(/without its instance/);
  });

  it('a result that is neither a promise nor an Observable as declared, and releases the lock', async () => {
    class Service {
      @WithLock('sync')
      undeclared(): any {
        return 'now';
      }
      @WithLock('sync')
      unannotated(): any {
        return of(1);
      }
      @WithLock('sync')
      async promised(): Promise<Observable<number>> {
        return of(1);
      }
      @WithLock('sync')
      untrue(): Observable<number> {
        return 5 as unknown as Observable<number>;
      }
    }
    const service = made(Service);
    await expect(service.undeclared()).rejects.toThrow(/must be async/);
    await expect(service.unannotated()).rejects.toThrow(/Declare the return type Observable/);
    await expect(service.promised()).rejects.toThrow(/without a promise around it/);
    await expect(lastValueFrom(service.untrue())).rejects.toThrow(TypeError);
    await expect(manager.isLocked('sync')).resolves.toBe(false);
  });
});

describe('@WithLock with the option slots', () => {
  it('runs as many calls as there are slots at the same time', async () => {
    const gate = deferred();
    class Thumbnails {
      @WithLock('thumbnails:{0}', { slots: 2 })
      async create(_album: string): Promise<void> {
        await gate.promise;
      }
    }
    const service = made(Thumbnails);
    const albums = ['a', 'a', 'a', 'b'];
    const calls = albums.map((album) => service.create(album));
    await expect(Promise.all(calls)).rejects.toMatchObject({ code: 'LOCK_BUSY', key: 'thumbnails:a' });
    gate.resolve();
    const outcomes = await Promise.allSettled(calls);
    expect(outcomes.filter(({ status }) => status === 'fulfilled')).toHaveLength(3);
  });
});

describe('@WithLock with the option once', () => {
  class Migration {
    ran: unknown[] = [];
    constructor(readonly version = 'v1') {}
    @WithLock('template', { once: '{0.id}:{this.version}' })
    async template({ id }: { id: number }): Promise<string> {
      this.ran.push(id);
      return 'ran';
    }
    @WithLock('function', {
      once(this: Migration, id: number) {
        return `${this.version}-${id}`;
      },
    })
    async function(id: number): Promise<string> {
      this.ran.push(id);
      return 'ran';
    }
    @WithLock('observable', { once: '{0}' })
    observable(source: Observable<unknown> | string): Observable<unknown> {
      this.ran.push(source);
      return of('a', 'b');
    }
    @WithLock('cancelled', { once: 'once' })
    cancelled(source: Observable<unknown>): Observable<unknown> {
      return source;
    }
  }
  const create = (version: string): Migration => withLocks(new Migration(version), manager);

  it('names the work by a template or a function, and runs it once for each name', async () => {
    const service = create('v1');
    expect(await service.template({ id: 1 })).toBe('ran');
    expect(await service.template({ id: 1 })).toBeUndefined();
    expect(await service.template({ id: 2 })).toBe('ran');
    expect(await create('v2').template({ id: 1 })).toBe('ran');
    expect(await service.function(1)).toBe('ran');
    expect(await service.function(1)).toBeUndefined();
    expect(await service.function(2)).toBe('ran');
    expect(await create('v2').function(1)).toBe('ran');
    expect(service.ran).toEqual([1, 2, 1, 2]);
  });

  it('emits undefined instead of the values of an Observable whose work is done', async () => {
    const service = create('v1');
    expect(await lastValueFrom(service.observable('x').pipe(toArray()))).toEqual(['a', 'b']);
    expect(await lastValueFrom(service.observable('x').pipe(toArray()))).toEqual([undefined]);
    expect(service.ran).toEqual(['x']);
  });

  it('runs the work of an Observable again that was unsubscribed before its first value', async () => {
    const service = create('v1');
    const source = new Subject<string>();
    const subscription = service.cancelled(source).subscribe();
    while (!source.observed) await new Promise(setImmediate);
    subscription.unsubscribe();
    while (await manager.isLocked('cancelled')) await new Promise(setImmediate);
    expect(await lastValueFrom(service.cancelled(of('result')))).toBe('result');
    expect(await lastValueFrom(service.cancelled(of('result')))).toBeUndefined();
  });

  it('refuses names that are no templates, as for keys', async () => {
    const declare = (once: unknown, options = {}) => WithLock('key', { once: once as string, ...options });
    for (const once of ['{id}', 'a{', '{this}', '{0}{1}', '', 5, null]) {
      expect(() => declare(once)).toThrow(LockOptionsError);
    }
    expect(() => declare('a', { reentrant: true })).toThrow('reentrant');
    expect(() => declare(() => 'a', { reentrant: true })).toThrow('reentrant');
    expect(() => {
      class Service {
        @WithLock('key', { once: '{0}' })
        async run(@FencingToken() _token?: number): Promise<void> {}
      }
      return Service;
    }).toThrow('{0} is @FencingToken()');
    await expect(create('v1').template({} as { id: number })).rejects.toThrow('{0.id} is undefined in this call');
  });
});
