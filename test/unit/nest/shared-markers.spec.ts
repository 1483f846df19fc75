import { describe, expect, it } from '@jest/globals';
import { Controller, Module, type Provider, type Type } from '@nestjs/common';
import { LazyModuleLoader } from '@nestjs/core';
import { Test, type TestingModule } from '@nestjs/testing';
import {
  DistributedLockModule,
  LockOptionsError,
  MemoryStore,
  WithLock,
  type LockKey,
  type WithLockDecoratorOptions,
} from 'nestjs-fenced-lock';
import { onTestFinished } from '../../support/on-test-finished.js';

type Declaration = [key: LockKey<any[], any>, once: WithLockDecoratorOptions['once'], manager?: string];

const PROCESS: Declaration = ['event:{0.id}', 'process'];
const NAMES_BOTH = /"Receipts\.send": Payments\.process has the same key and `once` name/;
const keyOfEvent = (event: { id: string }): string => `event:${event.id}`;

function Once([key, once, manager]: Declaration): MethodDecorator {
  return WithLock(key, { once: once!, rememberFor: '7d', ...(manager && { manager }) });
}

function classesWith(first: Declaration, second: Declaration): [Type, Type] {
  class Payments {
    @Once(first)
    async process(): Promise<void> {}
  }
  class Receipts {
    @Once(second)
    async send(): Promise<void> {}
  }
  return [Payments, Receipts];
}

async function start(providers: Provider[], controllers: Type[] = []): Promise<TestingModule> {
  const imports = [
    DistributedLockModule.forRoot({ store: new MemoryStore() }),
    DistributedLockModule.forRoot({ store: new MemoryStore(), name: 'other' }),
  ];
  const module = await (await Test.createTestingModule({ imports, providers, controllers }).compile()).init();
  onTestFinished(() => module.close());
  return module;
}

describe('Two methods with `once`', () => {
  it.each<[string, Declaration, Declaration]>([
    ['a copied decorator', PROCESS, PROCESS],
    ['the id in another argument', PROCESS, ['event:{1}', 'process']],
    ['the id in their names', ['wallet', 'pay {0.id}'], ['wallet', 'pay {1}']],
    ['their keys in another order', [['a', 'b:{0}'], 'pay'], [['b:{1}', 'a'], 'pay']],
    ['one key, once in an array', ['a', 'pay'], [['a'], 'pay']],
    ['one key function', [keyOfEvent, 'pay'], [keyOfEvent, 'pay']],
    ['one function for their names', ['wallet', keyOfEvent], ['wallet', keyOfEvent]],
  ])('fail the start with %s', async (_, first, second) => {
    const starting = start(classesWith(first, second));
    await expect(starting).rejects.toThrow(LockOptionsError);
    await expect(starting).rejects.toThrow(NAMES_BOTH);
  });

  const keyWith = (prefix: string) => (id: string) => `${prefix}:${id}`;
  function keyOfInstance(this: { name: string }): string {
    return this.name;
  }

  it.each<[string, Declaration, Declaration]>([
    ['their own names', PROCESS, ['event:{0.id}', 'receipt']],
    ['their own keys', PROCESS, ['receipt:{0.id}', 'process']],
    ['different sets of keys', ['a', 'pay'], [['a', 'b'], 'pay']],
    ['different managers', PROCESS, ['event:{0.id}', 'process', 'other']],
    ['key functions that differ only in their closures', [keyWith('a'), 'pay'], [keyWith('b'), 'pay']],
    ['a template that reads their instances', ['sync:{this.name}', 'pay'], ['sync:{this.name}', 'pay']],
    ['a function that reads their instances', [keyOfInstance, 'pay'], [keyOfInstance, 'pay']],
  ])('start with %s', async (_, first, second) => {
    await expect(start(classesWith(first, second))).resolves.toBeDefined();
  });

  it('fail the start if they read the same instance', async () => {
    class Sync {
      @Once(['sync:{this.name}', 'run'])
      async pull(): Promise<void> {}

      @Once(['sync:{this.name}', 'run'])
      async push(): Promise<void> {}
    }
    await expect(start([Sync])).rejects.toThrow('"Sync.push": Sync.pull has the same key');
  });

  it('fail the start if a factory and a value provide them', async () => {
    const [Payments, Receipts] = classesWith(PROCESS, PROCESS);
    const providers = [
      { provide: 'payments', useFactory: () => new Payments() },
      { provide: 'receipts', useValue: new Receipts() },
    ];
    await expect(start(providers)).rejects.toThrow(NAMES_BOTH);
  });

  it('fail the start if they belong to controllers', async () => {
    const controllers = classesWith(PROCESS, PROCESS);
    for (const controller of controllers) Controller()(controller);
    await expect(start([], controllers)).rejects.toThrow(NAMES_BOTH);
  });

  it('fail the start if two different classes have the same name', async () => {
    const [OfShop] = classesWith(PROCESS, PROCESS);
    class Payments {
      @Once(PROCESS)
      async process(): Promise<string> {
        return 'other work';
      }
    }
    await expect(start([OfShop, Payments])).rejects.toThrow('Payments.process has the same key');
  });

  it('fail only the lazy load that brings the second one', async () => {
    const [Payments, Receipts] = classesWith(PROCESS, PROCESS);
    @Module({ providers: [Receipts] })
    class ReceiptsModule {}
    @Module({})
    class OtherModule {}
    const loader = (await start([Payments])).get(LazyModuleLoader);
    await expect(loader.load(() => ReceiptsModule)).rejects.toThrow(NAMES_BOTH);
    await expect(loader.load(() => OtherModule)).resolves.toBeDefined();
  });
});

describe('One method with `once`', () => {
  function declarePayments(): Type<{ process(event: object): Promise<unknown> }> {
    class Payments {
      @Once(PROCESS)
      async process(_event: object): Promise<unknown> {
        return 'credited';
      }
    }
    return Payments;
  }
  const Payments = declarePayments();

  it.each([
    ['one class', Payments],
    ['a mixin', declarePayments()],
  ])('runs once if two providers inherit it from %s', async (_, Base) => {
    class Cards extends Payments {}
    class Transfers extends Base {}
    const module = await start([Cards, Transfers]);
    expect(await module.get(Cards).process({ id: 1 })).toBe('credited');
    expect(await module.get(Transfers).process({ id: 1 })).toBeUndefined();
  });

  it('can be overridden with the same decorator, unless both classes are provided', async () => {
    class Cards extends Payments {
      @Once(PROCESS)
      override async process(): Promise<void> {}
    }
    await start([Cards]);
    await expect(start([Payments, Cards])).rejects.toThrow('"Cards.process": Payments.process has the same key');
  });
});
