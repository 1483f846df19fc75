import { describe, expect, it, jest } from '@jest/globals';
import { Get } from '@nestjs/common';
import { LockOptionsError, WithLock } from 'nestjs-fenced-lock';
import { withLocks } from 'nestjs-fenced-lock/testing';
import { Readable } from 'node:stream';
import { connectable, defer, isObservable, lastValueFrom, map, of, Subject } from 'rxjs';
import { manualLocks } from '../../support/locks/manual-locks.js';

describe('An argument after the callback of withLock', () => {
  function call(work: () => unknown, argument: unknown): Promise<unknown> {
    const { locks } = manualLocks();
    return Reflect.apply(locks.withLock.bind(locks), undefined, ['a', work, argument]);
  }

  it('is refused before the callback runs if it has options', async () => {
    const work = jest.fn();
    const refusal = call(work, { wait: '5s' });
    await expect(refusal).rejects.toThrow(LockOptionsError);
    await expect(refusal).rejects.toThrow('withLock(key, options, callback)');
    expect(work).not.toHaveBeenCalled();
  });

  it.each([undefined, null, {}, { wait: undefined }])('is accepted if it is %p', async (argument) => {
    expect(await call(() => 'paid', argument)).toBe('paid');
  });
});

describe('A callback of withLock that returns work for later', () => {
  function* rows(): Generator<number> {
    yield 1;
  }
  async function* asyncRows(): AsyncGenerator<number> {
    yield 1;
  }

  it.each<[string, unknown, RegExp]>([
    ['an Observable', of(1), /an Observable.*without the lock.*lastValueFrom/],
    ['a Subject with an operator', new Subject().pipe(map(String)), /an Observable/],
    ['a generator', rows(), /a generator.*to its end/],
    ['an async generator', asyncRows(), /a generator.*to its end/],
  ])('fails with %s, frees its key, and saves no marker', async (_, result, message) => {
    const { locks } = manualLocks();
    const refusal = locks.withLock('export', { once: 'send', rememberFor: '7d' }, async () => result);
    await expect(refusal).rejects.toThrow(LockOptionsError);
    await expect(refusal).rejects.toThrow(message);
    expect([await locks.isLocked('export'), await locks.isDone('export', 'send')]).toEqual([false, false]);
  });

  it('does that work under the lock if it follows the advice', async () => {
    const { locks } = manualLocks();
    expect(await locks.withLock('export', () => lastValueFrom(defer(() => locks.isLocked('export'))))).toBe(true);
    expect(await locks.withLock('export', () => [...rows()])).toEqual([1]);
  });

  it('is not confused with similar results, and runs none of their getters', async () => {
    const { locks } = manualLocks();
    const get = jest.fn();
    const results = [
      new Subject(),
      new Subject().asObservable(),
      connectable(of(1)), // As from `ClientProxy.emit()`.
      Readable.from([]),
      [1].values(),
      { subscribe() {} },
      Object.defineProperty({}, 'lift', { get }),
    ];
    for (const result of results) expect((await locks.withLock('export', () => result)) === result).toBe(true);
    expect(get).not.toHaveBeenCalled();
  });

  it('is accepted under the lock of its caller, and for a route handler', async () => {
    class Exports {
      @Get()
      @WithLock('export')
      async download(): Promise<unknown> {
        return of(1);
      }
    }
    const { locks } = manualLocks();
    const read = async (): Promise<number[]> => [...(await locks.withLock('export', { reentrant: true }, rows))];
    expect(await locks.withLock('export', read)).toEqual([1]);
    expect(isObservable(await withLocks(new Exports(), locks).download())).toBe(true);
  });
});
