import { expect, it } from '@jest/globals';
import { Test } from '@nestjs/testing';
import { DistributedLockModule, LockManager } from 'nestjs-fenced-lock';
import { mkdtemp } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { removeFolder } from '../../support/processes/managed-process.js';
import { onTestFinished } from '../../support/on-test-finished.js';
import { RedisServer } from '../../support/servers/redis-server.js';

it('A Redis on a unix socket grants locks, and is named by its path', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'socket-'));
  onTestFinished(() => removeFolder(folder));
  const path = join(folder, 'redis.sock');
  const server = await RedisServer.start({ args: ['--unixsocket', path] });
  onTestFinished(() => server.stop());
  const imports = [DistributedLockModule.forRoot({ nodes: [`redis://?path=${path}`] })];
  const app = await (await Test.createTestingModule({ imports }).compile()).init();
  onTestFinished(() => app.close());

  const locks = app.get(LockManager);
  await expect(locks.withLock('key', { wait: '30s' }, () => 'locked')).resolves.toBe('locked');
  expect((await locks.health()).nodes).toMatchObject([{ node: path }]);
});
