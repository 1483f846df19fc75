import { afterAll, beforeAll, expect, it } from '@jest/globals';
import { LockManager } from '../../../../lib/manager/lock-manager.js';
import { connectZooKeeper } from '../../../support/locks/connect-stores.js';
import { startZooKeeper, stopZooKeeper, type ZooKeeperServer } from '../../../support/servers/zookeeper-server.js';
import { CliRun } from '../../../integration/cli/cli-run.js';
import { releaseAndShutDown } from '../../../support/locks/shut-down.js';

let servers: ZooKeeperServer[] | undefined;
beforeAll(async () => void (servers = await startZooKeeper(1)));
afterAll(() => stopZooKeeper(servers));

it('The command line lists and releases locks in ZooKeeper, and shows the state of the servers', async () => {
  const endpoints = servers![0]!.address;
  const credentials = { username: 'app', password: 'secret' };
  const locks = new LockManager(await connectZooKeeper({ endpoints, path: '/apps/billing', ...credentials }));
  const env = { ZOOKEEPER_USER: 'app', ZOOKEEPER_PASSWORD: 'secret' };
  const cli = async (...args: string[]): Promise<string> => {
    const run = await CliRun.start([...args, '--node', `zookeeper://${endpoints}/apps/billing`], env);
    expect(await run.exited).toMatchObject({ code: 0 });
    return run.output;
  };
  try {
    const lock = await locks.acquire('job:a');
    expect(await cli('ls')).toMatch(/^KEY .*\njob:a .*\n$/);
    expect(await cli('status')).toMatch(new RegExp(`zookeeper ${endpoints} +up `));
    expect(await cli('release', 'job:a', '--yes')).toContain('Released');
    await expect(lock.renew()).rejects.toMatchObject({ reason: 'taken' });
  } finally {
    await releaseAndShutDown(locks, 500);
  }
});
