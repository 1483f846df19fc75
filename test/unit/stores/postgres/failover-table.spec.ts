import { beforeEach, describe, expect, it } from '@jest/globals';
import type { InstanceReport } from '../../../../lib/stores/fallback-store.js';
import type { PostgresStore } from '../../../../lib/stores/postgres/postgres.store.js';
import { LOCK_TIMEOUT, ScriptedServer } from './scripted-server.js';

const REPORT: InstanceReport = {
  instance: 'a',
  redis: 'up',
  countsForMs: 1000,
  leaseMs: 1000,
  ttlMs: 1000,
  highestToken: 0,
  expired: [],
};
const ROW = { state: 'REDIS', epoch: '1' };

describe('The table with the failover state', () => {
  let server: ScriptedServer;
  let store: PostgresStore;
  beforeEach(async () => {
    server = new ScriptedServer();
    store = await server.openStore();
  });

  it('gives no state while its row is missing', async () => {
    const withoutTypeError = { cause: expect.objectContaining({ name: 'Error' }) };
    await expect(store.sendReport(REPORT)).rejects.toMatchObject(withoutTypeError);
    await expect(store.changeState(1, 'DRAINING', 'a test')).rejects.toMatchObject(withoutTypeError);
  });

  it('shows with a lock that this session has read it, and tries that with each report until it succeeds', async () => {
    const join = 'select pg_try_advisory_lock_shared(';
    server.always('lock_send_report', [ROW]);
    server.always(join, [{ locked: 't' }]);
    server.once(join, [{ locked: 'f' }]);
    for (let reports = 0; reports < 3; reports++) await store.sendReport(REPORT);
    expect(server.received(join)).toHaveLength(2);
  });

  it.each([{ epoch: '4' }, { token_ceiling: '99' }])(
    'gives no state that is behind the last one: %j',
    async (lower) => {
      const row = {
        ...ROW,
        epoch: '5',
        token_ceiling: '100',
        lease_ms: '1',
        ttl_ms: '1',
        token_floor: '0',
        token_lead: '0',
      };
      server.always('lock_send_report', [row]);
      const last = await store.sendReport(REPORT);
      server.once('lock_send_report', [{ ...row, ...lower }]);
      expect(await store.sendReport({ ...REPORT, last })).toEqual(last);
      expect(server.received('restored as')).toHaveLength(1);
    },
  );

  it('answers a report also while the grace periods of silent instances are in a locked table', async () => {
    const silent = [{ instance: 'b', seenAt: '2030-01-01', silentForMs: 5 }];
    server.always('lock_send_report', [{ ...ROW, silent: JSON.stringify(silent) }]);
    server.always('as silent (instance)', LOCK_TIMEOUT);
    expect((await store.sendReport(REPORT)).silent).toEqual(silent);
  });
});
