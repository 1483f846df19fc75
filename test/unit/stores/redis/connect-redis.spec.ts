import { expect, it } from '@jest/globals';
import { connectRedis } from '../../../../lib/stores/redis/connect-redis.js';
import { fakeIoredis } from '../../../support/clients/fake-ioredis.js';

const nodes = [fakeIoredis()];

it.each<[unknown, string, unknown]>([
  [{ nodes, nameSpace: 'shop' }, 'option of connectRedis', 'nameSpace'],
  [{ nodes, db: 2 }, 'option of connectRedis', 'db'],
  [{ nodes, readOnly: 'false' }, 'readOnly', 'false'],
  [{ nodes, ttlMs: '30000' }, 'ttlMs', '30000'],
  [{ nodes, ttlMs: Number.NaN }, 'ttlMs', Number.NaN],
  [{ nodes, ttlMs: 0 }, 'ttlMs', 0],
  [{ nodes, log: true }, 'log', true],
  [undefined, 'options of connectRedis', undefined],
])('connectRedis refuses wrong options before it connects (%#)', async (options, option, value) => {
  await expect(connectRedis(options as never)).rejects.toMatchObject({ name: 'LockOptionsError', option, value });
});
