import { describe, expect, it } from '@jest/globals';
import { withClockDrift } from '../../../../lib/common/deadline.js';
import { SilentInstances } from '../../../../lib/stores/failover/silent-instances.js';
import type { SilentInstance } from '../../../../lib/stores/fallback-store.js';
import { ManualRuntime } from '../../../../lib/testing/manual-runtime.js';
import { FallbackStandIn, LEASE_MS, TTL_MS } from './stand-ins.js';

const LIMIT_MS = withClockDrift(LEASE_MS + TTL_MS);

describe('SilentInstances', () => {
  const runtime = new ManualRuntime();
  const instances = new SilentInstances(runtime.clock);
  const update = (...silent: SilentInstance[]): string[] =>
    instances.update({ ...new FallbackStandIn().row, silent }).map(({ instance }) => instance);

  it('returns instances that have not reported for a lease and the longest ttl, as seen by this process', () => {
    expect(update({ instance: 'a', seenAt: '1' })).toEqual([]);
    runtime.pause(LIMIT_MS - 1);
    expect(update({ instance: 'a', seenAt: '1' }, { instance: 'b', seenAt: '1' })).toEqual([]);
    runtime.skewWall(LIMIT_MS); // changes nothing
    runtime.pause(1);
    expect(update({ instance: 'a', seenAt: '1' }, { instance: 'b', seenAt: '1' })).toEqual(['a']);
  });

  it('waits for the grace period of each instance, and expects the end that earlier observers bring about', () => {
    const short = { instance: 'short', seenAt: '1', gracePeriodMs: 1000 };
    const long = { instance: 'long', seenAt: '1', gracePeriodMs: 100_000, silentForMs: 40_000 };
    update(short, long);
    const untilMs = runtime.clock.wall() + withClockDrift(100_000) + LEASE_MS - 40_000;
    expect(instances.wait).toEqual({ instances: ['long', 'short'], untilMs });
    runtime.pause(withClockDrift(1000));
    expect(update(short, long)).toEqual(['short']);
    expect(instances.wait?.instances).toEqual(['long']);
  });

  it('expects the whole wait if no other process has ended it', () => {
    expect(update({ instance: 'old', seenAt: '1', silentForMs: 10 * LIMIT_MS })).toEqual([]);
    expect(instances.wait?.untilMs).toBe(runtime.clock.wall() + LIMIT_MS + LEASE_MS);
  });

  it('begins again after another report', () => {
    update({ instance: 'c', seenAt: '1' });
    runtime.pause(LIMIT_MS);
    expect(update({ instance: 'c', seenAt: '2' })).toEqual([]);
    expect(update()).toEqual([]);
    runtime.pause(LIMIT_MS);
    expect(update({ instance: 'c', seenAt: '2' })).toEqual([]);
  });
});
