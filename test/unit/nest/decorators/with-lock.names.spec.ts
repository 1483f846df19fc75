import 'reflect-metadata';
import { describe, expect, it } from '@jest/globals';
import { WithLock } from 'nestjs-fenced-lock';
import { withLocks } from 'nestjs-fenced-lock/testing';
import { manualLocks } from '../../../support/locks/manual-locks.js';

describe('A method with `once`', () => {
  it.each(['pay:{0}', (id: number) => `pay:${id}`])('is refused with a rounded id in the name %s', async (once) => {
    class Orders {
      @WithLock('orders', { once, rememberFor: '1d' })
      async pay(_id: number): Promise<void> {}
    }
    await expect(withLocks(new Orders(), manualLocks().locks).pay(2 ** 60)).rejects.toThrow('2^53');
  });

  it('finds its marker if only one of its keys had another spelling before', async () => {
    class Orders {
      @WithLock(['order:{0}', 'stock'], { once: 'pay', rememberFor: '1d' })
      async pay(_id: string): Promise<string> {
        return 'paid';
      }
    }
    const { locks, memory } = manualLocks();
    await memory.acquire('order:a%3Ab', 'earlier', 1000);
    await memory.markDone('order:a%3Ab', 'earlier', 'pay', 3_600_000);
    await memory.release('order:a%3Ab', 'earlier');
    expect(await withLocks(new Orders(), locks).pay('a:b')).toBeUndefined();
  });
});
