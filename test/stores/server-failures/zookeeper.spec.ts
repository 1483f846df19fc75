import { afterAll, beforeAll, describe, it } from '@jest/globals';
import { connectZooKeeper } from '../../support/locks/connect-stores.js';
import { startZooKeeper, stopZooKeeper, type ZooKeeperServer } from '../../support/servers/zookeeper-server.js';
import {
  expectLockToSurvive,
  expectLossAfterForcedRelease,
  expectLossBeforeNextGrant,
  FAULTS,
  LONG_LEASE,
  managerOf,
  proxiesOf,
} from './failure-checks.js';

/** The members don't give each other up on a busy machine. */
const config = { syncLimit: '40', maxSessionTimeout: '60000' };
let servers: ZooKeeperServer[];
beforeAll(async () => void (servers = await startZooKeeper(3, { config })));
afterAll(() => stopZooKeeper(servers));

/** After a silent server, an eighth of the session can be all that is left for the next one, so the default is long. */
async function open(targets: readonly { readonly port: number }[] = servers, sessionTimeout = '24s') {
  const endpoints = targets.map(({ port }) => `127.0.0.1:${port}`);
  return managerOf(await connectZooKeeper({ endpoints, sessionTimeout }, { log: () => undefined }));
}

describe('A holder in ZooKeeper', () => {
  it('learns of a release by force', async () => expectLossAfterForcedRelease(await open(), await open()));

  it('that is cut off learns of its loss before another instance gets the key', async () => {
    const proxies = await proxiesOf(servers);
    const [other, holder] = [await open(), await open(proxies, '6s')];
    await expectLossBeforeNextGrant(await holder.acquire('lost', LONG_LEASE), proxies, other);
  });

  it.each(FAULTS)('keeps its lock on another server after a %s of its own', async (fault) => {
    const proxies = await proxiesOf(servers);
    const holder = await open(proxies);
    const lock = await holder.acquire(fault, LONG_LEASE);
    proxies.find(({ size }) => size > 0)![fault]();
    await expectLockToSurvive(lock, holder);
  });
});
