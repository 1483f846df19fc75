import { expect, it } from '@jest/globals';
import type { NodeRequest } from '../../../../../lib/stores/redis/node/lock-node.js';
import { LockScripts } from '../../../../../lib/stores/redis/node/lock-scripts.js';

it('A batch publishes exactly the releases that ask for it', () => {
  const release: NodeRequest = { verb: 'release', key: 'a', owner: 'me', ttlMs: 0, minToken: 0 };
  const { args } = new LockScripts(0, 1000).buildBatchCall([release, { ...release, alwaysPublishes: true }, release]);
  expect(args.filter((arg) => /^(?:release|publishing)$/.test(arg))).toEqual([
    'release',
    'release',
    'publishing',
    'release',
  ]);
});

it('A batch gives each request its own ttl, also if their fences expire at the same time', () => {
  const long: NodeRequest = { verb: 'acquire', key: 'a', owner: 'me', ttlMs: 30_001, minToken: 1000 };
  const { args } = new LockScripts(0, 1000).buildBatchCall([{ ...long, ttlMs: 30_000, minToken: 2000 }, long]);
  expect(args).toEqual(expect.arrayContaining(['30000', '30001']));
});
