import 'reflect-metadata';
import { describe, expect, it } from '@jest/globals';
import { WithLock, type LockOptions } from '../../../../lib/index.js';
import { managerProperty } from '../../../../lib/nest/decorators/inject-lock-manager.decorator.js';
import { manualLocks } from '../../../support/locks/manual-locks.js';

const done = () => 'done';
const messageOf = (error: Error) => String(error);

function withManager<T extends object>(instance: T): T {
  return Object.assign(instance, { [managerProperty(undefined)]: manualLocks().locks });
}

describe('The advice of an error works for', () => {
  it('a key that the caller holds', async () => {
    const { locks } = manualLocks();
    const nest = (options: LockOptions) => locks.withLock('a', () => locks.withLock('a', options, done));
    await expect(nest({})).rejects.toThrow(/`reentrant: true`.*share the lock/);
    expect(await nest({ reentrant: true })).toBe('done');
  });

  it('a call with `once` whose key the caller holds', async () => {
    const { locks } = manualLocks();
    const nest = (key: string) =>
      locks.withLock(key, () => locks.withLock('a', { once: 'work', rememberFor: '1d' }, done));
    await expect(nest('a')).rejects.toThrow(/move `once` there.*give the outer call another key\.$/);
    expect(await nest('b')).toBe('done');
    const share = () => locks.withLock('c', { reentrant: true }, done);
    expect(await locks.withLock('c', { once: 'work', rememberFor: '1d' }, share)).toBe('done');
  });

  it('a leader that asks for its own key', async () => {
    const { locks, runtime } = manualLocks();
    const results: string[] = [];
    const onLeadershipAcquired = async () => {
      for (const reentrant of [false, true])
        results.push(await locks.withLock('a', { reentrant }, done).catch(messageOf));
    };
    await locks.elect('a', { onLeadershipAcquired });
    await runtime.advance(1000);
    expect(results).toEqual([expect.stringContaining("A leader keeps its key, so waiting can't help. Pass"), 'done']);
  });

  it('nested locks in opposite order', async () => {
    const { locks, runtime } = manualLocks();
    const nest = (outer: string, inner: string) =>
      locks.withLock(outer, { wait: 5 }, () => locks.withLock(inner, { wait: 5 }, done)).catch(messageOf);
    const opposite = Promise.all([nest('a', 'b'), nest('b', 'a')]);
    await runtime.advance(6000);
    expect(await opposite).toContainEqual(expect.stringContaining('in the same order everywhere'));
    expect(await Promise.all([nest('a', 'b'), nest('a', 'b')])).toEqual(['done', 'done']);
  });

  it('a second `acquire` of the same key', async () => {
    const { locks, runtime } = manualLocks();
    const first = await locks.acquire('a');
    const second = locks.acquire('a', { wait: 5, reentrant: true }).catch(messageOf);
    await runtime.advance(6000);
    expect([await second, first.held]).toEqual([expect.stringContaining('use that lock'), true]);
  });

  it('a second @WithLock, with `slots`', async () => {
    expect(() => {
      class Photos {
        @WithLock('photo')
        @WithLock('renderer', { slots: 4 })
        async create() {}
      }
      return Photos;
    }).toThrow('move one of them to a second method');
    class Photos {
      @WithLock('photo')
      async create() {
        return this.render();
      }

      @WithLock('renderer', { slots: 4 })
      async render() {
        return 'done';
      }
    }
    expect(await withManager(new Photos()).create()).toBe('done');
  });

  it('a generator in a service', async () => {
    class Exports {
      async *rows() {
        yield 'done';
      }

      @WithLock('export')
      async read() {
        return (await this.rows().next()).value;
      }
    }
    const rows = Object.getOwnPropertyDescriptor(Exports.prototype, 'rows')!;
    expect(() => WithLock('export')(Exports.prototype, 'rows', rows)).toThrow('the async method that reads it');
    expect(await withManager(new Exports()).read()).toBe('done');
  });
});
