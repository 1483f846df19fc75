import { describe, expect, it, jest } from '@jest/globals';
import { LockOptionsError } from '../../../../lib/common/errors.js';
import { parseNode } from '../../../../lib/stores/redis/node-address.js';
import type { RedisNodeEntry } from '../../../../lib/stores/redis/redis-client.js';

describe('An entry of `nodes`', () => {
  it.each([
    [{ connection: 'redis://cache:7000' }, { url: 'redis://cache:7000' }],
    [{ connection: new URL('redis://cache:7000') }, { url: 'redis://cache:7000' }],
    [{ socket: '/run/redis.sock' }, { path: '/run/redis.sock' }],
  ])('keeps the address of %j', (entry, address) => {
    const warn = jest.fn();
    expect(parseNode(entry, warn)).toMatchObject(address);
    expect(warn).not.toHaveBeenCalled();
  });

  it('is the client in its `connection`', () => {
    const client = { evalsha: async () => 0 };
    expect(parseNode({ connection: client }, () => undefined)).toBe(client);
  });

  it('is refused if its `url` is neither text nor a URL', () => {
    const entry = { url: ['redis://cache:7000'] } as unknown as RedisNodeEntry;
    expect(() => parseNode(entry, () => undefined)).toThrow(LockOptionsError);
  });
});
