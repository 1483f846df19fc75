import { describe, expect, it } from '@jest/globals';
import { WithLock, type LockKey } from 'nestjs-fenced-lock';
import { managerProperty } from '../../../lib/nest/decorators/inject-lock-manager.decorator.js';
import { manualLocks } from '../../support/locks/manual-locks.js';

function start() {
  const { locks, warnings } = manualLocks();
  const methodWith = (key: LockKey<any[]>) => {
    class Seats {
      @WithLock(key)
      async book(..._values: unknown[]): Promise<void> {}
    }
    const seats = Object.assign(new Seats(), { [managerProperty()]: locks });
    return seats.book.bind(seats);
  };
  const lock = (keys: string | string[]) => locks.withLock(keys, () => undefined);
  return { locks, warnings, methodWith, lock };
}

describe('A key that differs from that of a template only by its encoding', () => {
  it.each<[string, (setup: ReturnType<typeof start>, key: string) => Promise<unknown>]>([
    ['withLock', ({ lock }, key) => lock(key)],
    ['a list of keys', ({ lock }, key) => lock(['hall', key])],
    ['tryAcquire', ({ locks }, key) => locks.tryAcquire(key)],
    ['isDone', ({ locks }, key) => locks.isDone(key, 'book')],
    ['a key function', ({ methodWith }, key) => methodWith(() => key)()],
  ])('causes one warning in %s', async (_, use) => {
    const setup = start();
    for (const seat of [7, 8]) {
      await setup.methodWith('seat:{0}-{1}')('a-b', seat);
      await use(setup, `seat:a-b-${seat}`);
    }
    expect(setup.warnings).toEqual([expect.stringMatching(/seat:a-b-7.*'seat:\{0\}-\{1\}'.*seat:a%2Db-7.*markers/)]);
  });

  it('is not assumed for a function in a list of keys', async () => {
    const { methodWith, lock, warnings } = start();
    await methodWith(['room:{0}', () => 'url:a%20b'] as never)(12);
    await lock('url:a b');
    expect(warnings).toEqual([]);
  });

  it('names the right one of several templates', async () => {
    const { methodWith, lock, warnings } = start();
    await methodWith(['room:{0}', 'hour:{1}'])(12, '10:30');
    await lock('hour:10:30');
    expect(warnings).toEqual([expect.stringContaining("'hour:{1}'")]);
  });

  it('causes no warning if another template gives it, or if it is written with the encoding', async () => {
    const { methodWith, lock, warnings } = start();
    for (const other of ['room:{1}:{2}', 'room:10:30', ['room:{1}:{2}', 'room:{0}'], '100%:{0}']) {
      await methodWith('room:{0}')('10:30');
      await lock('room:10%3A30');
      await methodWith(other)('10:30', 10, 30);
    }
    expect(warnings).toEqual([]);
  });

  it('is compared with the latest 1,000 encoded keys', async () => {
    const { methodWith, lock, warnings } = start();
    const book = methodWith('room:{0}');
    for (let index = 0; index <= 1000; index++) await book(`a:${index}`);
    await lock('room:a:0');
    expect(warnings).toHaveLength(0);
    await lock('room:a:1');
    expect(warnings).toHaveLength(1);
  });
});
