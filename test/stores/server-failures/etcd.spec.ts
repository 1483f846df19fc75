import { afterAll, beforeAll, describe, it } from '@jest/globals';
import { connectEtcd } from '../../support/locks/connect-stores.js';
import { startEtcd, stopEtcd, type EtcdServer } from '../../support/servers/etcd-server.js';
import {
  expectLockToSurvive,
  expectLossAfterForcedRelease,
  expectLossBeforeNextGrant,
  FAULTS,
  LONG_LEASE,
  managerOf,
  proxiesOf,
  SHORT_LEASE,
} from './failure-checks.js';

let servers: EtcdServer[];
beforeAll(async () => void (servers = await startEtcd(3)));
afterAll(() => stopEtcd(servers));

async function open(targets: readonly { readonly port: number }[] = servers) {
  const endpoints = targets.map(({ port }) => `http://127.0.0.1:${port}`);
  return managerOf(await connectEtcd({ endpoints, timeout: '3s' }, { log: () => undefined }));
}

describe('A holder in etcd', () => {
  it('that is cut off learns of its loss before another instance gets the key', async () => {
    const proxies = await proxiesOf(servers);
    const [holder, other] = [await open(proxies), await open()];
    await expectLossBeforeNextGrant(await holder.acquire('lost', SHORT_LEASE), proxies, other);
  });

  it('learns of a release by force', async () => expectLossAfterForcedRelease(await open(), await open()));

  it.each(FAULTS)(
    'keeps its lock on the last member, after a %s of the first and a cut of the second',
    async (fault) => {
      const proxies = await proxiesOf(servers);
      const holder = await open(proxies);
      const lock = await holder.acquire(fault, LONG_LEASE);
      proxies[0]![fault]();
      proxies[1]!.cut();
      await expectLockToSurvive(lock, holder);
    },
  );
});
