import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { connectPostgres } from '../../support/locks/connect-stores.js';
import { postgresUrl } from '../../../scripts/postgres-process.mjs';
import { eventually } from '../../support/eventually.js';
import { onTestFinished } from '../../support/on-test-finished.js';
import { PostgresPair, sql } from '../../support/servers/postgres-pair.js';
import { PostgresServer } from '../../support/servers/postgres-server.js';
import {
  expectLossAfterForcedRelease,
  expectLossBeforeNextGrant,
  expectNextGrant,
  LONG_LEASE,
  managerOf,
  PATIENT,
  proxiesOf,
} from './failure-checks.js';

let server: PostgresServer;
beforeAll(async () => void (server = await PostgresServer.start()));
afterAll(() => server?.stop());

async function open(mode: 'session' | 'transaction', connection = server.url, timeout = '20s') {
  const options = { connection, mode, heartbeat: '200ms', timeout, sessionTimeout: '60s' };
  return managerOf(await connectPostgres(options, { ttlMs: 30_000, log: () => undefined }));
}

describe.each(['session', 'transaction'] as const)('A holder in the %s mode of PostgreSQL', (mode) => {
  it('that is cut off learns of its loss before another instance gets the key', async () => {
    const proxies = await proxiesOf([server]);
    const [other, holder] = [await open(mode), await open(mode, postgresUrl(proxies[0]!.port), '3s')];
    await expectLossBeforeNextGrant(await holder.acquire('lost', LONG_LEASE), proxies, other);
  });

  it('learns of a release by force', async () => expectLossAfterForcedRelease(await open(mode), await open(mode)));

  it('loses its lock in a switchover, and gets the key again on the new primary', async () => {
    const pair = await PostgresPair.start('synchronous');
    onTestFinished(() => pair.stop());
    const holder = await open(mode, pair.url, '3s');
    const lock = await holder.acquire('moved', LONG_LEASE);
    await pair.setReadOnly(true);
    await eventually(() => expect(lock.signal.aborted).toBe(true));
    // The instance has connected to the old primary again, so it has to leave a server that still answers.
    await eventually(async () => expect(await holder.isLocked('other')).toBe(false));
    await pair.promote();
    await eventually(() => expectNextGrant(lock, holder), PATIENT);
    const [{ token }] = await sql(pair.standby, 'select token from distributed_lock_fence');
    expect(Number(token)).toBeGreaterThan(lock.fencingToken);
  });
});

it('A reader in PostgreSQL learns that its connection has ended', async () => {
  const [proxy] = await proxiesOf([server]);
  const reader = await open('session', postgresUrl(proxy!.port));
  const lock = await reader.acquire('read', { ...LONG_LEASE, mode: 'shared' });
  proxy!.cut();
  await eventually(() => expect(lock.signal.aborted).toBe(true));
});
