import { describe, expect, it } from '@jest/globals';
import { LockManager, LockOptionsError, MemoryStore, WithLock } from 'nestjs-fenced-lock';
import { withLocks } from 'nestjs-fenced-lock/testing';
import { lastValueFrom, Observable, of } from 'rxjs';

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
    const manager = new LockManager(new MemoryStore());
    const service = withLocks(new Service(), manager);
    await expect(service.undeclared()).rejects.toThrow(/must be async/);
    await expect(service.unannotated()).rejects.toThrow(/Declare the return type Observable/);
    await expect(service.promised()).rejects.toThrow(/without a promise around it/);
    await expect(lastValueFrom(service.untrue())).rejects.toThrow(TypeError);
    await expect(manager.isLocked('sync')).resolves.toBe(false);
  });
});
