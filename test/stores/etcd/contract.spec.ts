import { afterAll, beforeAll, describe, it } from '@jest/globals';
import { defineStoreContract } from '../../../lib/testing/index.js';
import { connectEtcd } from '../../support/locks/connect-stores.js';
import { startEtcd, stopEtcd, type EtcdServer } from '../../support/servers/etcd-server.js';
import { allIfThorough } from '../../support/thorough.mjs';
import { expectWholeAppends } from '../whole-appends.js';

describe.each(allIfThorough([3, 1]))('EtcdStore, %i node(s)', (count) => {
  let servers: EtcdServer[] | undefined;
  beforeAll(async () => void (servers = await startEtcd(count)));
  afterAll(() => stopEtcd(servers));

  // A long timeout, because the contract does not test response times.
  const createStore = () => connectEtcd({ endpoints: servers!.map(({ url }) => url), timeout: '20s' });
  defineStoreContract({ test: it.concurrent, createStore });

  it('appends several entries in one write', async () => {
    const store = await createStore();
    await expectWholeAppends(store).finally(() => store.close());
  });
});
