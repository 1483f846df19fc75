import { describe, expect, it } from '@jest/globals';
import { LockOptionsError } from '../../../../lib/common/errors.js';
import { KeyTemplate } from '../../../../lib/nest/decorators/key-template.js';

import 'reflect-metadata';
const fill = (template: string, ...args: unknown[]): string => new KeyTemplate(template).spell(args).name;

describe('KeyTemplate', () => {
  it('replaces placeholders by arguments and their properties', () => {
    expect(fill('job:billing')).toBe('job:billing');
    expect(fill('ticket:{0}', '42')).toBe('ticket:42');
    expect(fill('{1}:{0}', 'a', 'b')).toBe('b:a');
    expect(fill('order:{1.customer.id}/{0}', 7, { customer: { id: 'c1' } })).toBe('order:c1/7');
    expect(fill('{0.0.id}', [{ id: 'first' }])).toBe('first');
  });

  it('replaces placeholders by properties of the instance', () => {
    class Job {
      name = 'orders';
      target = { region: 'eu' };
    }
    class OrderJob extends Job {}
    const keyFor = (template: string, instance: object): string =>
      new KeyTemplate(template).spell(['a:b'], instance).name;
    expect(keyFor('sync:{this.name}', new Job())).toBe('sync:orders');
    expect(keyFor('{this.target.region}:{0}', new Job())).toBe('eu:a:b');
    expect(keyFor('{this.constructor.name}', new OrderJob())).toBe('OrderJob');
    expect(new KeyTemplate('{this.name}:{2}:{0}').arguments).toEqual([2, 0]);
  });

  it('reads the class name of an instance behind a proxy that wraps functions', () => {
    class Job {}
    const proxy = new Proxy(new Job(), {
      get(target, name) {
        const value: unknown = Reflect.get(target, name);
        return typeof value === 'function' ? value.bind(target) : value;
      },
    });
    expect(new KeyTemplate('{this.constructor.name}').spell([], proxy).name).toBe('Job');
  });

  it('reads inherited properties and getters, which entities and documents have', () => {
    class Document {
      #values = { id: '7' };
      get id(): string {
        return this.#values.id;
      }
    }
    class Order extends Document {
      get customer(): Document {
        return new Document();
      }
    }
    expect(fill('order:{0.id}:{0.customer.id}', new Order())).toBe('order:7:7');
    expect(fill('order:{0.id}', Object.assign(Object.create(null) as object, { id: 7 }))).toBe('order:7');
  });

  it('converts an ObjectId of MongoDB to hexadecimal text', () => {
    class ObjectId {
      toHexString = (): string => '6b23c973edb3dac1baaa4ee9';
    }
    expect(fill('order:{0}', new ObjectId())).toBe('order:6b23c973edb3dac1baaa4ee9');
    expect(fill('order:{0._id}', { _id: new ObjectId() })).toBe('order:6b23c973edb3dac1baaa4ee9');
  });

  it.each([
    [0, '0'],
    [-0, '0'],
    [1.5, '1.5'],
    [10n, '10'],
    [false, 'false'],
    [new Date(0), '1970-01-01T00:00:00.000Z'],
  ])('takes %o as a part', (value, text) => {
    expect(fill('k:{0}', value)).toBe(`k:${text}`);
  });

  it('takes a date that Node has created outside of the sandbox of Jest', () => {
    expect(fill('k:{0}', structuredClone(new Date(0)))).toBe(fill('k:{0}', new Date(0)));
  });

  it('only escapes the separators in a value', () => {
    expect(fill('k:{0}', 'ÄÖ 日本 👩‍👧 a/b#c')).toBe('k:ÄÖ 日本 👩‍👧 a/b#c');
    expect(fill('k:{0}:{0}', '100%:x')).toBe('k:100%25%3Ax:100%:x');
    expect(fill('{0}-{1}', 'a-b', 'c')).toBe('a%2Db-c');
    expect(fill('{0}→{1}', 'a→b', 'c')).toBe('a%E2%86%92b→c');
  });

  it('returns different keys for calls with different values', () => {
    expect(fill('{0}:{1}', 'a:b', 'c')).not.toBe(fill('{0}:{1}', 'a', 'b:c'));
    const collisions: string[] = [];
    let seed = 42;
    const random = (below: number): number => (seed = (seed * 1_103_515_245 + 12_345) % 2_147_483_648) % below;
    const alphabet = [...'ab:%-_235ADF>→'];
    const word = (): string => Array.from({ length: 1 + random(4) }, () => alphabet[random(alphabet.length)]).join('');
    for (const template of ['{0}:{1}:{2}', '{0}-{1}_{2}', 'x{0}a->b{1}2_%2{2}', '{0}→{1}: {2}%', '{0}%25-{1}A:{2}']) {
      const keyTemplate = new KeyTemplate(template);
      const callOf = new Map<string, string>();
      for (let round = 0; round < 20_000; round++) {
        const parts = [word(), word(), word()];
        const key = keyTemplate.spell(parts).name;
        const call = JSON.stringify(parts);
        if (callOf.has(key) && callOf.get(key) !== call) collisions.push(key);
        callOf.set(key, call);
      }
    }
    expect(collisions).toEqual([]);
  });

  it.each([
    ['nothing', []],
    ['undefined', [undefined]],
    ['null', [null]],
    ['NaN', [Number.NaN]],
    ['Infinity', [Number.POSITIVE_INFINITY]],
    ['an object', [{ id: 1 }]],
    ['an array', [['a']]],
    ['a function', [() => 'a']],
    ['a symbol', [Symbol('a')]],
    ['an invalid date', [new Date(Number.NaN)]],
    ['an object with a toString of its own', [new URL('http://a')]],
    ['half of a surrogate pair', ['\ud800']],
    ['a text that is too long', ['a'.repeat(513)]],
  ])('refuses %s as a part, naming the template and the part', (_, args) => {
    const call = (): string => fill('ticket:{0}', ...args);
    expect(call).toThrow(LockOptionsError);
    expect(call).toThrow(/^The lock key "ticket:\{0\}" can't be built: \{0\} is /);
  });

  it.each([
    [
      '{1}',
      ['a'],
      '{1} is undefined in this call. Pass a value, or replace the template with a function. {0} is the first argument.',
    ],
    ['{this.name}', [], '{this.name} is undefined on this instance.'],
    [
      '{0.customer}',
      [{ customer: {} }],
      "an object, which can't be converted to text. Read a property of it, such as {0.customer.id}",
    ],
    ['{0.customer}', [{ customer: Promise.resolve('c1') }], 'a promise. Await it before the call.'],
    ['{0.getId}', [{ getId: () => 'c1' }], "a function, which can't be converted to text."],
  ])('says for %s what the value is and what to do', (template, args, message) => {
    expect(() => new KeyTemplate(template).spell(args, {})).toThrow(message);
  });

  it.each([
    ['{0}:{1}', ['a', 'ü'.repeat(300)], '{1}', 'is too long'],
    ['{0}:{1}', [':'.repeat(200), 'a'.repeat(250)], '{0}', 'is too long'],
    ['a long name:{0}', ['a'.repeat(510)], '{0}', 'is too long'],
    ['{0}', [''], '{0}', 'is empty'],
    ['ticket:{0}', [''], '{0}', 'is empty'],
  ])('names the value because of which the key %s is refused', (template, args, text, problem) => {
    expect(() => fill(template, ...args)).toThrow(
      expect.objectContaining({ placeholder: expect.objectContaining({ text }), problem }),
    );
  });

  describe('with the types of the parameters', () => {
    const Column = (): PropertyDecorator => () => undefined;
    class Customer {
      @Column() id!: number;
      @Column() name!: string;
    }
    class Order {
      @Column() customer!: Customer;
      undecorated!: number;
    }
    const typed = (template: string, type: unknown, arg: unknown): string =>
      new KeyTemplate(template).spell([arg], undefined, [type]).name;
    const error = expect.objectContaining({
      problem: 'must be a number in its shortest form, such as 5',
      fullMessage: expect.stringMatching(/is declared as a number, but is text in this call.* add ParseIntPipe/),
    });

    it.each([
      '05',
      '+5',
      ' 5',
      '5 ',
      '5.0',
      '5.',
      '.5',
      '-0',
      '-05',
      '5e0',
      '0x5',
      '1_0',
      '5\n',
      'five',
      '\uff15',
      'NaN',
    ])('refuses %o for a number', (text) => {
      expect(() => typed('ticket:{0}', Number, text)).toThrow(error);
      expect(() => typed('ticket:{0}', BigInt, text)).toThrow(error);
    });

    it.each(['0', '5', '-5', '10', '0.5', '-0.05', '12.34', '9007199254740993123'])(
      'accepts %o for a number, because it is its shortest form',
      (text) => expect(typed('ticket:{0}', Number, text)).toBe(`ticket:${text}`),
    );

    it('refuses such text in properties with a decorator', () => {
      expect(() => typed('order:{0.customer.id}', Order, { customer: { id: '05' } })).toThrow(error);
      expect(typed('order:{0.customer.name}', Order, { customer: { name: '05' } })).toBe('order:05');
      expect(typed('order:{0.undecorated}', Order, { undecorated: '05' })).toBe('order:05');
    });

    it('accepts all numbers, and all text for parameters that are not declared as numbers', () => {
      expect(typed('{0}', Number, 1e21)).toBe('1e+21');
      for (const type of [String, Object, undefined]) expect(typed('{0}', type, '05')).toBe('05');
      expect(typed('{0.id}', Object, { id: '05' })).toBe('05');
    });
  });

  it.each([
    ['a missing property', '{0.customer.id}', { customer: {} }],
    ['a property of nothing', '{0.customer.id}', {}],
    ['a property of text', '{0.length}', 'text'],
    ['a property of a function', '{0.name}', function job() {}],
  ])('does not read %s', (_, template, argument) => {
    expect(() => fill(template, argument)).toThrow(/is undefined in this call/);
  });

  it.each([
    '{0.__proto__.id}',
    '{0.constructor.name}',
    '{0.a.prototype}',
    '{0.toString}',
    '{0.valueOf}',
    '{0.hasOwnProperty}',
    '{this.__proto__.name}',
    '{this.constructor}',
    '{this.constructor.prototype}',
    '{this.constructor.name.length}',
    '{this.job.constructor.name}',
  ])('refuses the path %s at once', (template) => {
    expect(() => new KeyTemplate(template)).toThrow(/which is not data/);
  });

  it('refuses a class without a name', () => {
    expect(() => new KeyTemplate('{this.constructor.name}').spell([], new (class {})())).toThrow(/is undefined/);
  });

  it('refuses a constant key that is too long when the template is created', () => {
    expect(() => new KeyTemplate('a'.repeat(513))).toThrow(/512 bytes/);
  });

  it.each([
    '',
    '{',
    '}',
    '{}',
    '{a}',
    '{0',
    '{-1}',
    '{0.}',
    '{0..a}',
    '{{0}}',
    'a{0}}',
    '{ 0 }',
    '{this}',
    '{this.}',
    '{that.id}',
    undefined,
    5,
    null,
  ])('refuses the template %o at once', (template) => {
    expect(() => new KeyTemplate(template as string)).toThrow(LockOptionsError);
  });

  it.each(['{0}{1}', '{0}and{1}', '{0}%{1}', 'a:{0}42{1}'])(
    'refuses %s, which has no separator between the placeholders',
    (template) => {
      expect(() => new KeyTemplate(template)).toThrow(/put ':' between them/);
    },
  );
});
