import { beforeEach, describe, expect, it } from '@jest/globals';
import type { FailoverRecord } from '../../../../lib/stores/fallback-store.js';
import { RedisComparison, probeKey, type RedisHealth } from '../../../../lib/stores/failover/redis-health.js';
import type { LockState, LockStore } from '../../../../lib/stores/lock-store.js';
import { ManualRuntime } from '../../../../lib/testing/manual-runtime.js';

const LEASE_MS = 6000;

describe('RedisComparison', () => {
  let runtime: ManualRuntime;
  let log: string[];
  /** The fencing tokens on our Redis. */
  let tokens: Map<string, number>;
  let health: { state: RedisHealth['state'] };
  let comparison: RedisComparison;
  let leaseMs: number;

  beforeEach(() => {
    runtime = new ManualRuntime();
    log = [];
    leaseMs = LEASE_MS;
    tokens = new Map();
    health = { state: 'up' };
    const inspect = async (key: string): Promise<LockState> => {
      const fencingToken = tokens.get(key);
      return { locked: false, ...(fencingToken === undefined ? {} : { fencingToken }) };
    };
    const redis = { inspect } as unknown as LockStore;
    comparison = new RedisComparison(redis, health as RedisHealth, runtime.clock, (line) => void log.push(line));
  });

  /** The regular looks at the failover state, each of which names another instance. */
  async function look(...peers: (string | undefined)[]): Promise<void> {
    for (const peer of peers) {
      await comparison.compare({ leaseMs, instances: { all: 2, down: 0, up: 2, peer } } as FailoverRecord);
      await runtime.advance(leaseMs / 3);
    }
  }

  it('warns once, with the remedy, if another instance never locks on our Redis', async () => {
    tokens.set(probeKey('ours/2'), 1);
    for (let round = 0; round < 20; round++) await look('ours/2', 'theirs/1', 'theirs/2');
    expect(log).toEqual([expect.stringMatching(/\(theirs\/\d\).*uses another Redis.*`namespace` in forRoot\(\)/)]);
  });

  it('does not take a Redis that has lost its data for another one', async () => {
    tokens.set(probeKey('ours/2'), 1);
    await look('ours/2');
    tokens.clear();
    await look('ours/2', 'ours/3');
    tokens.set(probeKey('ours/2'), 1).set(probeKey('ours/3'), 1);
    for (let round = 0; round < 10; round++) await look('ours/2', 'ours/3');
    tokens.clear();
    await look('ours/2', 'ours/3');
    expect(log).toEqual([]);
  });

  it('compares nothing while instances probe so rarely that their tokens may be deleted in between', async () => {
    leaseMs = 600_000;
    for (let round = 0; round < 20; round++) await look('theirs/1');
    expect(log).toEqual([]);
  });

  it('does not suspect instances that are gone, as after a deployment', async () => {
    for (let pod = 0; pod < 1000; pod++) await look(`gone/${pod}`, undefined);
    expect(log).toEqual([]);
  });

  it('forgets what it knew about an instance after thousands of others, so that its memory is limited', async () => {
    const compare = (peer: string): Promise<void> =>
      comparison.compare({ leaseMs, instances: { all: 2, down: 0, up: 2, peer } } as FailoverRecord);
    tokens.set(probeKey('confirmed'), 1);
    await look('confirmed', 'suspect');
    tokens.clear();
    for (let pod = 0; pod < 2000; pod++) {
      tokens.set(probeKey(`ours/${pod}`), 1);
      await compare(`ours/${pod}`);
      await compare(`gone/${pod}`);
    }
    await runtime.advance(10 * leaseMs);
    await look('suspect');
    expect(log).toEqual([]);
    for (let round = 0; round < 20; round++) await look('confirmed');
    expect(log).toEqual([expect.stringContaining('(confirmed)')]);
  });

  it('compares nothing while our Redis does not work', async () => {
    health.state = 'unsure';
    for (let round = 0; round < 20; round++) await look('theirs/1');
    expect(log).toEqual([]);
    health.state = 'up';
    for (let round = 0; round < 20; round++) await look('theirs/1');
    expect(log).toHaveLength(1);
  });

  it('says once for each outage that the others outvote this instance', async () => {
    const outage = async (state: FailoverRecord['state'], looks: number): Promise<void> => {
      health.state = 'down';
      for (let count = 0; count < looks; count++) {
        await comparison.compare({ state, leaseMs: LEASE_MS, instances: { all: 3, down: 1, up: 2 } } as FailoverRecord);
        await runtime.advance(leaseMs / 3);
      }
      health.state = 'up';
      await look(undefined);
    };
    await outage('REDIS', 5);
    await outage('POSTGRES', 20);
    expect(log).toEqual([]);
    await outage('REDIS', 20);
    await outage('REDIS', 20);
    const hint = expect.stringMatching(/only 1 of 3 instances have.*`namespace` in forRoot\(\)/);
    expect(log).toEqual([hint, hint]);
  });
});
