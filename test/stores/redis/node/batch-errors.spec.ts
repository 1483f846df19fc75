import { describe, expect, it } from '@jest/globals';
import { Redis } from 'ioredis';
import { LockScripts } from '../../../../lib/stores/redis/node/lock-scripts.js';
import { FENCE_RETENTION_MS } from '../../../../lib/stores/redis/node/lua.js';
import { textOf } from '../../../../lib/stores/redis/node/node-errors.js';
import { onTestFinished } from '../../../support/on-test-finished.js';
import { setUpRedisNodes } from '../../../support/servers/redis-fixture.js';

const { servers } = setUpRedisNodes();

/** Runs a batch of two attempts, in which each command fails with this error. */
function runBatchWithError(message: string): Promise<unknown> {
  const redis = new Redis(servers[0]!.url);
  onTestFinished(() => redis.disconnect());
  const attempts = ['a', 'b'].map((key) => ({ verb: 'acquire' as const, key, owner: 'o', ttlMs: 1000, minToken: 1 }));
  const { text, keyCount, args } = new LockScripts(0, FENCE_RETENTION_MS).buildBatchCall(attempts);
  const failingServer = `local redis = { call = function() error({ err = '${message}' }) end }`;
  return redis.eval(`${failingServer}\n${text}`, keyCount, ...args);
}

describe.each([
  ['Redis 7', ''],
  ['Redis 6.2', '@user_script: 12: -'],
])('A batch with the errors of %s', (_, prefix) => {
  it('fails as a whole on a replica, so that the client looks for the new primary', async () => {
    expect(await runBatchWithError(`${prefix}READONLY replica`).catch(textOf)).toBe('READONLY replica');
  });

  it('returns another error for each request, and begins it with its code', async () => {
    const failed = [-1, 'OOM full'];
    expect(await runBatchWithError(`${prefix}OOM full`)).toEqual([failed, failed]);
  });
});
