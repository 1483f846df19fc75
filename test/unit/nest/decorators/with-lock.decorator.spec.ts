import { describe, expect, it, jest } from '@jest/globals';
import { Logger, SetMetadata } from '@nestjs/common';
import {
  FencingToken,
  LockBusyError,
  LockManager,
  LockOptionsError,
  MemoryStore,
  WithLock,
  type Lock,
} from 'nestjs-fenced-lock';
import { FaultyStore, withLocks } from 'nestjs-fenced-lock/testing';
import { defer, lastValueFrom, Observable, of, Subject, toArray } from 'rxjs';
import { managerProperty } from '../../../../lib/nest/decorators/inject-lock-manager.decorator.js';
import { deferred } from '../../../integration/nest/deferred.js';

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
    expect(keys).toEqual([['user:a:b'], ['account:a', 'account:z'], ['order:5']]);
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
    await expect(service.one('05' as never)).rejects.toThrow(
      /"ticket:\{0\}" can't be built: \{0\} is declared as a number/,
    );
    await expect(service.two('05', '05' as never)).rejects.toThrow(
      /"ticket:\{1\}" can't be built: \{1\} is declared as a number/,
    );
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

  it("skips methods with onBusy 'skip', and rejects for all others, also if they have a schedule", async () => {
    const service = made(Service);
    await using _ = await elsewhere.acquire('taken');
    await expect(service.tickBelow()).rejects.toThrow(LockBusyError);
    await expect(service.tickAbove()).rejects.toThrow(LockBusyError);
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

  it('rejects for each method during a shutdown', async () => {
    const closed = new LockManager(new MemoryStore());
    await closed.shutdown();
    const service = Object.assign(new Service(), { [managerProperty()]: closed });
    await expect(service.tickAbove()).rejects.toMatchObject({ code: 'LOCK_SHUTDOWN' });
    await expect(service.plain()).rejects.toMatchObject({ code: 'LOCK_SHUTDOWN' });
    await expect(service.skipping()).rejects.toMatchObject({ code: 'LOCK_SHUTDOWN' });
  });

  it('rejects for each method while the store is unavailable', async () => {
    class Handlers extends Service {
      @tick()
      @WithLock('key', { onBusy: 'throw' })
      async throwingTick(): Promise<void> {}
    }
    const store = new FaultyStore(new MemoryStore());
    store.fail('acquire', 'reject');
    const service = withLocks(new Handlers(), new LockManager(store));
    for (const call of [service.tickAbove(), service.throwingTick(), service.skipping(), service.plain()]) {
      await expect(call).rejects.toMatchObject({ code: 'LOCK_UNAVAILABLE' });
    }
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
    @WithLock('template', { once: '{0.id}:{this.version}', rememberFor: '1d' })
    async template({ id }: { id: number }): Promise<string> {
      this.ran.push(id);
      return 'ran';
    }
    @WithLock('function', {
      once(this: Migration, id: number) {
        return `${this.version}-${id}`;
      },
      rememberFor: '1d',
    })
    async function(id: number): Promise<string> {
      this.ran.push(id);
      return 'ran';
    }
    @WithLock('observable', { once: '{0}', rememberFor: '1d' })
    observable(source: Observable<unknown> | string): Observable<unknown> {
      this.ran.push(source);
      return of('a', 'b');
    }
    @WithLock('cancelled', { once: 'once', rememberFor: '1d' })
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

  it('names `once` and the missing value if a call has no id', async () => {
    await expect(create('v1').template({} as never)).rejects.toMatchObject({
      fullMessage: expect.stringContaining(
        'The `once` name "{0.id}:{this.version}" can\'t be built: {0.id} is undefined in this call.',
      ),
    });
  });

  it('refuses a call for which its function returns no name, instead of running it for each repeat', async () => {
    const handle = jest.fn();
    class Webhooks {
      @WithLock('webhook', { once: (event) => event.id, rememberFor: '1d' })
      async receive(event: { id?: string }) {
        handle(event);
      }
    }
    await expect(made(Webhooks).receive({})).rejects.toThrow(LockOptionsError);
    expect(handle).not.toHaveBeenCalled();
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
    const declare = (once: unknown, options = {}) =>
      WithLock('key', { once: once as string, rememberFor: '1d', ...options });
    for (const once of ['{id}', 'a{', '{this}', '{0}{1}', '', 5, null]) {
      expect(() => declare(once)).toThrow(LockOptionsError);
    }
    expect(() => declare('a', { reentrant: true })).toThrow('reentrant');
    expect(() => declare(() => 'a', { reentrant: true })).toThrow('reentrant');
    expect(() => {
      class Service {
        @WithLock('key', { once: '{0}', rememberFor: '1d' })
        async run(@FencingToken() _token?: number): Promise<void> {}
      }
      return Service;
    }).toThrow('{0} is @FencingToken()');
    await expect(create('v1').template({} as { id: number })).rejects.toThrow('{0.id} is undefined in this call');
  });
});
