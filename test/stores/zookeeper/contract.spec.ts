import { afterAll, beforeAll, describe, it } from '@jest/globals';
import { defineStoreContract } from '../../../lib/testing/index.js';
import { connectZooKeeper } from '../../support/locks/connect-stores.js';
import { startZooKeeper, stopZooKeeper, type ZooKeeperServer } from '../../support/servers/zookeeper-server.js';
import { allIfThorough } from '../../support/thorough.mjs';
import { expectWholeAppends } from '../whole-appends.js';

describe.each(allIfThorough([1, 3]))('ZooKeeperStore, %i node(s)', (count) => {
  let servers: ZooKeeperServer[] | undefined;
  beforeAll(async () => void (servers = await startZooKeeper(count)));
  afterAll(() => stopZooKeeper(servers));

  // A long session, because the contract does not test response times.
  const createStore = () =>
    connectZooKeeper({ endpoints: servers!.map(({ address }) => address), sessionTimeout: '10s' });
  defineStoreContract({ test: it.concurrent, createStore });

  it('appends several entries in one write', async () => {
    const store = await createStore();
    await expectWholeAppends(store).finally(() => store.close());
  });
});
