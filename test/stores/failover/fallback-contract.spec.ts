import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import type { FallbackStore, InstanceReport } from '../../../lib/stores/fallback-store.js';
import type { FailoverState } from '../../../lib/stores/lock-store.js';
import { eventually } from '../../support/eventually.js';
import { SimulatedPostgres } from '../../verification/simulation/failover/postgres-server.js';
import { SimulatedPostgresStore } from '../../verification/simulation/failover/postgres-store.js';
import { NetworkLink } from '../../verification/simulation/network-link.js';
import { Prng } from '../../verification/simulation/prng.js';
import { SimulatedProcess } from '../../verification/simulation/simulated-process.js';
import { Timeline } from '../../verification/simulation/timeline.js';
import { PostgresLab } from '../postgres/postgres-lab.js';

const MINUTE_MS = 60_000;
const TTL_MS = 10 * MINUTE_MS;

interface Database {
  open(): Promise<FallbackStore>;
  /** Makes the reports of all instances so much older. */
  ageReports(minutes: number): Promise<unknown>;
}

function useRealDatabase(): Database {
  let lab: PostgresLab;
  beforeAll(async () => void (lab = await PostgresLab.start()), 60_000);
  afterEach(async () => {
    await lab.endTest();
    await lab.admin.query('truncate distributed_lock_failover, distributed_lock_instance, distributed_lock_fence');
  });
  afterAll(() => lab.stop());
  const age = `update distributed_lock_instance
    set seen_at = seen_at - $1 * interval '1 min', counts_until = counts_until - $1 * interval '1 min'`;
  return { open: () => lab.open(), ageReports: (minutes) => lab.admin.query(age, [minutes]) };
}

function useSimulatedDatabase(): Database {
  const prng = new Prng(1);
  let timeline: Timeline;
  let server: SimulatedPostgres;
  let aheadMs = 0;
  let clock: NodeJS.Timeout;
  beforeEach(() => {
    timeline = new Timeline();
    server = new SimulatedPostgres(() => timeline.nowMs + aheadMs, Number.POSITIVE_INFINITY);
    clock = setInterval(() => timeline.runNext(Number.POSITIVE_INFINITY));
  });
  afterEach(() => clearInterval(clock));
  return {
    async open() {
      const process = new SimulatedProcess('process', 1, timeline, prng);
      const link = new NetworkLink(process, server, timeline, prng, { rate: 0, maxMs: 0 });
      const store = new SimulatedPostgresStore(server, link, process, timeline);
      await store.connected;
      return store;
    },
    ageReports: async (minutes) => (aheadMs += minutes * MINUTE_MS),
  };
}

function report(instance: string, changes: Partial<InstanceReport> = {}): InstanceReport {
  const times = { leaseMs: MINUTE_MS, ttlMs: TTL_MS, countsForMs: MINUTE_MS };
  return { instance, ...times, highestToken: 0, redis: 'unsure', expired: [], ...changes };
}

describe.each([
  ['PostgreSQL', useRealDatabase],
  ['the simulator', useSimulatedDatabase],
])('The FallbackStore of %s', (_, useDatabase) => {
  const database = useDatabase();
  const servers = [{ node: 'redis:6379', runId: 'run', dataId: 'data' }];
  let a: FallbackStore;
  let b: FallbackStore;

  beforeEach(async () => {
    [a, b] = [await database.open(), await database.open()];
    await b.sendReport(report('b'));
  });

  /** Requests these changes, and returns the record after them. */
  async function to(...states: FailoverState[]) {
    let record = await a.sendReport(report('a'));
    for (const state of states) record = await a.changeState(record.epoch, state, `to ${state}`);
    return record;
  }

  async function grant(store: FallbackStore, state: 'POSTGRES' | 'BOTH', key = 'k'): Promise<number> {
    const result = await store.acquireInState(state, key, 'owner', TTL_MS);
    if (!result?.acquired) throw new Error(`${key} was refused`);
    return result.fencingToken;
  }

  it('begins on Redis, and changes the state once per epoch', async () => {
    expect(await to()).toMatchObject({ state: 'REDIS', epoch: 1 });
    await to('DRAINING');
    expect(await b.changeState(1, 'POSTGRES', 'late')).toMatchObject({ state: 'DRAINING', epoch: 2 });
  });

  it('raises lease and ttl to the longest reported ones, and never lowers them', async () => {
    await a.sendReport(report('a', { leaseMs: 2 * MINUTE_MS, ttlMs: 1 }));
    expect(await to()).toMatchObject({ leaseMs: 2 * MINUTE_MS, ttlMs: TTL_MS });
    expect(await a.sendReport(report('a', { ttlMs: 2 * TTL_MS }))).toMatchObject({ ttlMs: 2 * TTL_MS });
  });

  it('counts recent reports, and removes a silent instance unless it has reported again', async () => {
    expect((await a.sendReport(report('a', { redis: 'down' }))).instances).toMatchObject({ all: 2, down: 1, up: 0 });
    await database.ageReports(3);
    const { instances, silent: earlier = [] } = await to();
    expect(instances.all).toBe(1);
    expect(Math.round(earlier[0]!.silentForMs! / MINUTE_MS)).toBe(2);
    await b.sendReport(report('b'));
    await database.ageReports(2);
    await a.sendReport(report('a', { expired: earlier }));
    const { silent = [] } = await to();
    expect(silent).toMatchObject([{ instance: 'b' }]);
    await a.sendReport(report('a', { expired: silent }));
    expect((await to()).silent).toEqual([]);
  });

  it.each([
    { registered: undefined, minutes: 11 },
    { registered: 3 * MINUTE_MS, minutes: 3 },
  ])('shows the servers of a silent instance for its grace period of $minutes min', async ({ registered, minutes }) => {
    if (registered) await b.registerGracePeriod!('b', registered);
    expect(await b.registerServers!('b', servers)).toEqual([]);
    await database.ageReports(minutes - 0.5);
    expect((await to()).silent![0]!.gracePeriodMs).toBe(registered);
    expect(await a.registerServers!('a', [])).toEqual(servers);
    await database.ageReports(1);
    expect(await a.registerServers!('a', [])).toEqual([]);
  });

  it('ignores a registration that arrives after a later one', async () => {
    for (let minutes = 20; minutes >= 10; minutes--) await b.registerGracePeriod!('b', minutes * MINUTE_MS);
    await b.registerServers!('b', servers);
    // A new store sends the same statements as the first connection of the instance did.
    const delayed = await database.open();
    await delayed.registerServers!('b', []);
    await delayed.registerGracePeriod!('b', 1);
    await database.ageReports(2);
    expect((await to()).silent).toMatchObject([{ gracePeriodMs: 10 * MINUTE_MS }]);
    expect(await a.registerServers!('a', [])).toEqual(servers);
  });

  it.each(['confirms', 'signs off'])(
    'changes to POSTGRES when the last instance %s, even a silent one',
    async (step) => {
      await database.ageReports(2);
      const { epoch } = await to('DRAINING', 'REDIS', 'DRAINING');
      await b.confirmDrained(epoch - 2, 'b', 'late');
      expect(await a.confirmDrained(epoch, 'a', 'early')).toMatchObject({ state: 'DRAINING', epoch });
      await (step === 'confirms' ? b.confirmDrained(epoch, 'b', "it's done") : b.signOff('b'));
      const record = await a.confirmDrained(epoch, 'a', "it's done");
      expect(record).toMatchObject({ state: 'POSTGRES', epoch: epoch + 1, reason: "it's done" });
    },
  );

  it('grants a key once, in the named state, with a token between the ceiling and the next floor', async () => {
    const { tokenCeiling } = await to('DRAINING', 'POSTGRES', 'BOTH');
    expect(await a.acquireInState('POSTGRES', 'k', 'owner', TTL_MS)).toBeUndefined();
    const token = await grant(a, 'BOTH');
    expect(token).toBeGreaterThan(tokenCeiling);
    expect(await b.acquireInState('BOTH', 'k', 'other', TTL_MS)).toMatchObject({ acquired: false });
    expect(await b.raiseFence('k', 'other', token + 9)).toBe(false);
    expect(await a.raiseFence('k', 'owner', token + 5)).toBe(true);
    expect(await to('REDIS')).toMatchObject({ state: 'REDIS', tokenFloor: token + 5 });
  });

  it('does not return to Redis while a lock is only on PostgreSQL', async () => {
    await to('DRAINING', 'POSTGRES');
    await grant(b, 'POSTGRES');
    expect((await to('BOTH', 'REDIS')).state).toBe('BOTH');
    expect(await b.renewAs('k', 'owner', TTL_MS, false)).toBe(true);
    expect(await b.renewAs('k', 'owner', TTL_MS, true)).toBeUndefined();
    expect((await to('REDIS')).state).toBe('REDIS');
  });

  it('returns to Redis during a minHold', async () => {
    await to('DRAINING', 'POSTGRES', 'BOTH');
    await grant(a, 'BOTH');
    await a.release('k', 'owner', TTL_MS);
    expect((await to('REDIS')).state).toBe('REDIS');
    expect([await a.listKeptKeys!('other'), await a.listKeptKeys!('own')]).toEqual([['k'], []]);
    expect(await a.inspect!('k')).toMatchObject({ locked: true, released: true });
  });

  it('copies a minHold while an earlier lock has its key, and keeps it after that lock', async () => {
    const { epoch } = await to('DRAINING');
    expect(await b.reserve(epoch, 'k', 'outdated', TTL_MS, 5)).toBe(true);
    await a.copyMinHold('k', 'keeper', 6, TTL_MS);
    await b.release('k', 'outdated');
    await to('POSTGRES');
    expect(await b.acquireInState('POSTGRES', 'k', 'next', TTL_MS)).toMatchObject({ acquired: false });
    expect([await a.listKeptKeys!('other'), await a.listKeptKeys!('keep')]).toEqual([['k'], []]);
  });

  it('copies no minHold that a later lock has replaced', async () => {
    const { epoch } = await to('DRAINING');
    expect(await b.reserve(epoch, 'k', 'later', TTL_MS, 7)).toBe(true);
    await a.copyMinHold('k', 'keeper', 6, TTL_MS);
    expect(await b.migrate(epoch, 'k', 'later', TTL_MS, 7)).toBe(true);
    await b.release('k', 'later');
    expect(await a.inspect!('k')).toMatchObject({ locked: false });
  });

  it('copies a minHold after one that has ended, even if that had a higher token', async () => {
    await a.copyMinHold('k', 'first', 7, 1);
    await eventually(async () => expect(await a.inspect!('k')).toMatchObject({ locked: false }));
    await a.copyMinHold('k', 'second', 6, TTL_MS);
    expect(await a.inspect!('k')).toMatchObject({ released: true, fencingToken: 7 });
  });

  it.each(['reserve', 'migrate'] as const)(
    'does not let %s replace a minHold, even with a higher token',
    async (method) => {
      const { epoch } = await to('DRAINING');
      await a.copyMinHold('k', 'keeper', 6, TTL_MS);
      // The token of a copy that 0.9.5 has stored says nothing about its lock, so this holder may be an outdated one.
      expect(await b[method](epoch, 'k', 'hung', TTL_MS, 7)).toBe(false);
      expect(await a.listKeptKeys!('other')).toEqual(['k']);
    },
  );

  it.each(['reserve', 'migrate'] as const)('lets %s take a free key in one epoch of DRAINING', async (method) => {
    const { epoch } = await to('DRAINING');
    expect(await a[method](epoch - 1, 'k', 'owner', TTL_MS, 1)).toBeUndefined();
    expect(await a[method](epoch, 'k', 'owner', TTL_MS, 1)).toBe(true);
    expect(await b[method](epoch, 'k', 'other', TTL_MS, 1)).toBe(false);
    expect((await to('REDIS')).state).toBe(method === 'reserve' ? 'REDIS' : 'DRAINING');
    await a.release('k', 'owner', TTL_MS);
    expect(await b[method]((await to('DRAINING')).epoch, 'k', 'other', TTL_MS, 1)).toBe(false);
  });

  it('continues above a token from the future', async () => {
    const token = 2 ** 52;
    expect(await a.futureTokens!.record(2, 'k', token)).toBe(false);
    expect(await a.futureTokens!.record(1, 'k', token)).toBe(true);
    expect(await b.futureTokens!.list(10)).toEqual([{ key: 'k', token }]);
    await to('DRAINING', 'POSTGRES');
    expect(await grant(b, 'POSTGRES')).toBe(token + 1);
  });

  it('remembers the completed work of holders on both stores', async () => {
    await a.rememberDone('k', 'on Redis', TTL_MS);
    await to('POSTGRES');
    await a.acquireInState('POSTGRES', 'k', 'owner', TTL_MS);
    await a.markDone('k', 'owner', 'on PostgreSQL', TTL_MS);
    await b.markDone('k', 'other', 'without the lock', TTL_MS);
    const names = ['on Redis', 'on PostgreSQL', 'without the lock'];
    expect(await Promise.all(names.map((work) => b.isDone('k', work)))).toEqual([true, true, false]);
  });
});
