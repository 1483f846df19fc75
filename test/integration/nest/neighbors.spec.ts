import { afterEach, describe, expect, it } from '@jest/globals';
import { Get, Param, StreamableFile, UseGuards, UsePipes, type ExecutionContext, type Type } from '@nestjs/common';
import { FencingToken, LockManager, WithLock } from 'nestjs-fenced-lock';
import { Readable } from 'node:stream';
import { inspect } from 'node:util';
import { answerOf, closeApplications, decorate, startRoutes, type Decorator } from './route-application.js';

afterEach(closeApplications);

/** A decorator that replaces the method by its own function, and copies the metadata. */
function wrapping(around: (call: (...args: any[]) => any, args: any[]) => unknown): Decorator {
  return (_, __, descriptor) => {
    const method = descriptor.value;
    descriptor.value = function (this: unknown, ...args: unknown[]) {
      return around(method.bind(this), args);
    };
    for (const key of Reflect.getMetadataKeys(method)) {
      Reflect.defineMetadata(key, Reflect.getMetadata(key, method), descriptor.value);
    }
  };
}

/** Its function inherits the metadata of the method, and it runs only if Nest finds its own metadata there. */
function aspect(seen: unknown[]): Decorator {
  return (target, name, descriptor) => {
    const method = descriptor.value;
    Reflect.defineMetadata('aspect', true, method);
    descriptor.value = function (this: unknown, ...args: unknown[]) {
      if (Reflect.getMetadata('aspect', target[name])) seen.push(args);
      return method.apply(this, args);
    };
    Object.setPrototypeOf(descriptor.value, method);
  };
}

const adminsOnly = {
  canActivate: (context: ExecutionContext) => Reflect.getMetadata('role', context.getHandler()) !== 'admin',
};
const Admin: Decorator = (target, name) => Reflect.defineMetadata('role', 'admin', target[name]);

/** Stand-ins for the decorators of other authors, each with the answer of its route and what it adds to `seen`. */
const NEIGHBORS: Record<string, { create(seen: unknown[]): unknown[]; answer?: string; seen?: unknown[] }> = {
  'marks the method on the prototype': { create: () => [UseGuards(adminsOnly), Admin], answer: '403' },
  'wraps the method from the prototype': {
    create: (seen) => [
      (target: any, name: string, descriptor: PropertyDescriptor) => {
        const method = target[name];
        descriptor.value = function (this: unknown, ...args: unknown[]) {
          seen.push('called');
          return method.apply(this, args);
        };
      },
    ],
    seen: ['called'],
  },
  'reads the names of the parameters': {
    create: (seen) => [(target: any, name: string) => void seen.push(/\(\s*(\w+)/.exec(target[name].toString())?.[1])],
    seen: ['id'],
  },
  'inherits the metadata of the route': { create: (seen) => [aspect(seen), Get(':id')], seen: [['7']] },
  'logs its arguments': {
    create: (seen) => [
      wrapping((call, args) => {
        const text = JSON.stringify(args) + inspect(args, { depth: null, showHidden: true });
        seen.push(text.includes('example-token'));
        return call(...args);
      }),
    ],
    seen: [false],
  },
  'appends an argument': {
    create: () => [wrapping((call, args) => call(...args, 'transaction'))],
    answer: '200 7,transaction',
  },
  'clones its arguments': { create: () => [wrapping((call, args) => call(...structuredClone(args)))] },
  'caches by its arguments': {
    create: (seen) => [
      wrapping((call, args) => {
        seen.push(/[1-9]/.test(JSON.stringify(args.slice(1))));
        return call(...JSON.parse(JSON.stringify(args)));
      }),
    ],
    seen: [false],
  },
  'repeats its call': { create: () => [wrapping((call, args) => call(...args).then(() => call(...args)))] },
  'adds a pipe': {
    create: (seen) => [UsePipes({ transform: (value: unknown) => (seen.push(value), value) })],
    seen: ['7'],
  },
};

const PLACES: Record<string, (neighbor: unknown[], lock: unknown) => unknown[]> = {
  'without a lock': (neighbor) => neighbor,
  'below the lock': (neighbor, lock) => [lock, ...neighbor],
  'above the lock': (neighbor, lock) => [...neighbor, lock],
};

describe.each(Object.entries(NEIGHBORS))('A decorator that %s', (kind, neighbor) => {
  it.each(Object.keys(PLACES))('has the same effect %s', async (place) => {
    const [seen, keys]: unknown[][] = [[], []];
    class Orders {
      async find(id: string, ...rest: unknown[]): Promise<string> {
        keys!.push(LockManager.current()?.key);
        return [id, ...rest].join();
      }
    }
    Param('id')(Orders.prototype, 'find', 0);
    const lock = WithLock((id: string) => `order:${id}`);
    const route = kind.includes('of the route') ? [] : [Get(':id')];
    decorate(Orders, 'find', [...route, ...PLACES[place]!(neighbor.create(seen!), lock)]);
    const { url, logs } = await startRoutes(Orders);

    const answer = await answerOf(`${url}/7`, { headers: { authorization: 'Bearer example-token' } });
    expect(answer.replace(/ \{.*/, '')).toBe(neighbor.answer ?? '200 7');
    expect({ seen, logs }).toEqual({ seen: neighbor.seen ?? [], logs: [] });
    for (const key of keys!) expect(key).toBe(place === 'without a lock' ? undefined : 'order:7');
  });
});

describe('A decorator above the lock of a route', () => {
  it('appends no argument to those of the key and `once`, and none in place of the token', async () => {
    const received: unknown[][] = [];
    class Orders {
      async pay(id: string, token: number, transaction: string): Promise<string> {
        return [id, typeof token, transaction].join();
      }
    }
    Param('id')(Orders.prototype, 'pay', 0);
    FencingToken()(Orders.prototype, 'pay', 1);
    const name = (...args: unknown[]): string => (received.push(args), 'name');
    const appending = wrapping((call, args) => call(...args, 'transaction'));
    decorate(Orders, 'pay', [Get(':id'), appending, WithLock(name, { once: name, rememberFor: '1d' })]);

    expect(await answerOf(`${(await startRoutes(Orders)).url}/7`)).toBe('200 7,number,transaction');
    expect(received).toEqual([['7'], ['7']]);
  });

  it.each([
    ['prepends an argument', wrapping((call, args) => call('tenant', ...args))],
    ['copies its arguments', wrapping((call, args) => call(...args.map((each) => ({ ...each }))))],
    ['calls it outside of the async context of its request', wrapping(callFromTimer())],
  ])('keeps a download under the lock if it %s', async (_, outer) => {
    class Reports {
      async download(): Promise<StreamableFile> {
        const read = async function* () {
          await new Promise((resolve) => setImmediate(resolve));
          yield String(await locks.isLocked('report'));
        };
        return new StreamableFile(Readable.from(read()));
      }
    }
    decorate(Reports, 'download', [Get(), outer, WithLock('report')]);
    const { url, locks } = await startRoutes(Reports);
    expect(await answerOf(url)).toBe('200 true');
  });
});

describe('The response of a route without @Res()', () => {
  class Reports {
    async download(): Promise<StreamableFile> {
      return new StreamableFile(Buffer.from('report'));
    }
  }
  decorate(Reports, 'download', [Get(), WithLock('report')]);

  it('is found if the constructor has wrapped the method in code that copies its arguments', async () => {
    class Wrapped extends Reports {
      constructor() {
        super();
        const descriptor = { value: this.download };
        wrapping((call, args) => call(...structuredClone(args)))(this, 'download', descriptor);
        this.download = descriptor.value;
      }
    }
    expect(await answerOf((await startRoutes(Wrapped)).url)).toBe('200 report');
  });
});

function callFromTimer(): (call: (...args: unknown[]) => unknown, args: unknown[]) => unknown {
  const tasks: (() => void)[] = [];
  setInterval(() => tasks.shift()?.(), 20).unref();
  return (call, args) => new Promise((resolve) => tasks.push(() => resolve(call(...args))));
}

describe('A tool that reads the metadata of routes', () => {
  const metadataOf = (type: Type): unknown[] =>
    Reflect.getMetadataKeys(type, 'find').map((key) => [key, Reflect.getMetadata(key, type, 'find')]);

  it.each(['declares', 'inherits', 'overrides'])(
    'sees no change in a class that %s a locked route',
    async (relation) => {
      class Base {
        async find(id: string): Promise<string> {
          return id;
        }
      }
      Param('id')(Base.prototype, 'find', 0);
      decorate(Base, 'find', [Get(':id'), WithLock('order:{0}')]);
      class Inheriting extends Base {}
      class Overriding extends Base {
        override async find(...args: string[]): Promise<string> {
          return args.join();
        }
      }
      decorate(Overriding, 'find', [Get(':id')]);
      const controller = { declares: Base, inherits: Inheriting }[relation] ?? Overriding;
      const before = metadataOf(controller);

      expect(await answerOf(`${(await startRoutes(controller)).url}/7`)).toBe('200 7');
      expect(metadataOf(controller)).toEqual(before);
    },
  );
});

describe('A decorator that replaces a method by a getter', () => {
  const Bound: Decorator = (_, name, { value }) => ({
    configurable: true,
    get(this: object) {
      Object.defineProperty(this, name, { value: value.bind(this), configurable: true });
      return Reflect.get(this, name);
    },
  });

  it('works above the lock', async () => {
    class Mailer {
      readonly sender = 'shop';

      async send(): Promise<unknown[]> {
        return [this.sender, LockManager.current()?.key];
      }
    }
    decorate(Mailer, 'send', [Bound, WithLock('mail')]);
    const { app, logs } = await startRoutes(class Empty {}, { providers: [Mailer] });
    const send: () => Promise<unknown[]> = Reflect.get(app.get(Mailer), 'send');
    expect([await send(), logs]).toEqual([['shop', 'mail'], []]);
  });

  it('is refused below the lock, with the order that works', () => {
    class Mailer {
      async send(): Promise<void> {}
    }
    expect(() => decorate(Mailer, 'send', [WithLock('mail'), Bound])).toThrow('put that decorator above @WithLock');
  });
});

describe('A method of a controller that only returns its handler', () => {
  const REFUSAL = /"Tickets\.buy": it only returns a handler.*method of a service/;

  it.each([
    ['a function', () => {}],
    ['a procedure', { '~orpc': {} }],
  ])('fails each request for %s', async (_, handler) => {
    class Tickets {
      async buy(): Promise<unknown> {
        return handler;
      }
    }
    decorate(Tickets, 'buy', [Get(), WithLock('ticket')]);
    const { url, logs } = await startRoutes(Tickets);
    expect([await answerOf(url), await answerOf(url)]).toEqual(Array(2).fill(expect.stringMatching(/^500 /)));
    expect(logs).toContainEqual(expect.stringMatching(REFUSAL));
  });

  it.each(['below the lock', 'above the lock'])('fails the start for a router %s', async (place) => {
    const Router: Decorator = (target, name, { value }) => {
      target[`${name}_one`] = async () => (await value()).one;
      Get()(target, `${name}_one`, Object.getOwnPropertyDescriptor(target, `${name}_one`)!);
    };
    class Tickets {
      async buy(): Promise<void> {}
    }
    decorate(Tickets, 'buy', PLACES[place]!([Router], WithLock('ticket')));
    await expect(startRoutes(Tickets)).rejects.toThrow(REFUSAL);
  });

  it('is not confused with a method that returns a function to its own class', async () => {
    class Tickets {
      @WithLock('ticket')
      async reserve(): Promise<() => string> {
        return () => 'reserved';
      }

      @Get()
      async reserve_now(): Promise<string> {
        return (await this.reserve())();
      }
    }
    const { url, logs } = await startRoutes(Tickets);
    expect([await answerOf(url), logs]).toEqual(['200 reserved', []]);
  });
});
