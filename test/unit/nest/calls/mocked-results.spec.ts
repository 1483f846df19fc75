import { expect, it } from '@jest/globals';
import { WithLock } from 'nestjs-fenced-lock';
import { withLocks } from 'nestjs-fenced-lock/testing';
import { of, Subject } from 'rxjs';

class Orders {
  @WithLock('orders')
  async pay(result: unknown): Promise<unknown> {
    return result;
  }
}

/** Like the deep mocks of libraries, it creates each property when it is read. */
function deepMock(target: any): unknown {
  const isMocked = (name: string | symbol) => typeof name === 'string' && name !== 'then';
  return new Proxy(target, { get: (_, name) => (isMocked(name) ? (target[name] ??= deepMock(() => {})) : undefined) });
}

it.each([
  ['an object', {}],
  ['a function', () => {}],
])('A locked method can return the deep mock of %s', async (_, target) => {
  const mock = deepMock(target);
  expect((await withLocks(new Orders()).pay(mock)) === mock).toBe(true);
});

it('A locked method still cannot return an Observable in a promise', async () => {
  for (const result of [of(1), new Subject()])
    await expect(withLocks(new Orders()).pay(result)).rejects.toThrow('returned an Observable');
});
