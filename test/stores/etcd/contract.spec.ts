import { afterAll, beforeAll, describe, it } from '@jest/globals';
import { connectEtcd } from '../../../lib/stores/etcd/index.js';
import { defineStoreContract } from '../../../lib/testing/index.js';
import { startEtcd, stopEtcd, type EtcdServer } from '../../support/etcd-server.js';
import { allIfThorough } from '../../support/thorough.mjs';

describe.each(allIfThorough([3, 1]))('EtcdStore, %i node(s)', (count) => {
  let servers: EtcdServer[] | undefined;
  beforeAll(async () => void (servers = await startEtcd(count)));
  afterAll(() => stopEtcd(servers));

  // A long timeout, because the contract does not test response times.
  defineStoreContract({
    test: it.concurrent,
    createStore: () => connectEtcd({ endpoints: servers!.map(({ url }) => url), timeout: '20s' }),
  });
});
