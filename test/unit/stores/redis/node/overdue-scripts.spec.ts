import { describe, expect, it, jest } from '@jest/globals';
import { PING, type NodeRequest } from '../../../../../lib/stores/redis/node/lock-node.js';
import { OverdueScripts } from '../../../../../lib/stores/redis/node/overdue-scripts.js';
import type { InFlightBatch } from '../../../../../lib/stores/redis/node/in-flight-batch.js';
import { slotOf } from '../../../../../lib/stores/redis/replicas/cluster-slots.js';
import { ManualRuntime } from '../../../../../lib/testing/manual-runtime.js';
import { fakeIoredis } from '../../../../support/clients/fake-ioredis.js';

const requestFor = (key: string): NodeRequest => ({ verb: 'acquire', key, owner: 'o', ttlMs: 1000, minToken: 1 });
const scriptFor = (key: string) => ({ awaited: [{ request: requestFor(key) }] }) as unknown as InFlightBatch;

/** A script for the key `a` is overdue. */
function setUp(client: object, own = false) {
  const runtime = new ManualRuntime();
  const log: string[] = [];
  const settings = { name: 'n', own, root: 'lock:', log: (line: string) => void log.push(line) };
  const overdue = new OverdueScripts(fakeIoredis(client), settings, runtime.timers);
  const script = scriptFor('a');
  overdue.add(script);
  return { runtime, log, overdue, script };
}

describe('Overdue scripts in a Cluster', () => {
  function setUpCluster(client: object = {}) {
    const slots = { [slotOf('a')]: ['first:1'], [slotOf('b')]: ['second:1'] };
    const refreshSlotsCache = jest.fn();
    return { slots, refreshSlotsCache, ...setUp({ isCluster: true, slots, refreshSlotsCache, ...client }) };
  }

  it('count for their own primary and for a health check, but not for another shard or a successor', () => {
    const { overdue, slots } = setUpCluster();
    expect([requestFor('a'), PING, requestFor('b')].map((request) => overdue.countFor(request))).toEqual([1, 1, 0]);
    slots[slotOf('a')] = ['successor:1'];
    expect(overdue.countFor(requestFor('a'))).toBe(0);
  });

  it('make the client look for a successor until they have ended, and the log names both servers', async () => {
    const { runtime, overdue, script, slots, refreshSlotsCache, log } = setUpCluster();
    await runtime.advance(10_000);
    expect(refreshSlotsCache).toHaveBeenCalledTimes(21);
    slots[slotOf('a')] = ['successor:1'];
    overdue.delete(script);
    expect(runtime.pendingTimers).toBe(0);
    expect(log).toEqual([
      expect.stringContaining('gets no answer for the keys of its primary first:1'),
      expect.stringContaining('now uses the primary successor:1'),
    ]);
  });

  it('are reported as over only after a reply of the same primary', async () => {
    const { runtime, overdue, script, log } = setUpCluster();
    await runtime.advance(3000);
    overdue.delete(script);
    overdue.replyArrived(scriptFor('b'));
    expect(log).toHaveLength(1);
    overdue.replyArrived(scriptFor('a'));
    expect(log[1]).toBe('Redis node n gets answers from its primary first:1 again');
  });

  it('cause no warning about a slow primary that answers one after the other', async () => {
    const { runtime, overdue, script, log } = setUpCluster();
    overdue.add(scriptFor('a'));
    await runtime.advance(2000);
    overdue.delete(script);
    await runtime.advance(2000);
    expect(log).toEqual([]);
    expect(overdue.countFor(requestFor('a'))).toBe(1);
  });

  it('are watched in a second outage, and when those of another shard have ended', async () => {
    const { runtime, overdue, script, log } = setUpCluster();
    overdue.delete(script);
    overdue.add(script);
    overdue.add(scriptFor('b'));
    overdue.delete(script);
    await runtime.advance(3000);
    expect(log).toEqual([expect.stringContaining('second:1')]);
  });

  it('cause no warning about a primary that the client has left', async () => {
    const { runtime, slots, log } = setUpCluster();
    slots[slotOf('a')] = ['successor:1'];
    await runtime.advance(10_000);
    expect(log).toEqual([]);
  });

  it('cause no warning about a primary that answers, as it does while the client repeats them after CLUSTERDOWN', async () => {
    const primary = { options: { host: 'first', port: 1 }, eval: async () => 0 };
    const { runtime, log } = setUpCluster({ nodes: () => [primary] });
    await runtime.advance(10_000);
    expect(log).toEqual([]);
  });

  it('cause only one further request to a silent primary', async () => {
    const primary = { options: { host: 'first', port: 1 }, eval: jest.fn(() => new Promise(() => undefined)) };
    const { runtime, log } = setUpCluster({ nodes: () => [primary] });
    await runtime.advance(10_000);
    expect(primary.eval).toHaveBeenCalledTimes(1);
    expect(log).toHaveLength(1);
  });

  it.each([
    [{}, true],
    [{ socketTimeout: 3000 }, false],
  ])('name the option that replaces a dropped connection if %j lacks it', async (redisOptions, isNamed) => {
    const { runtime, log } = setUpCluster({ options: { redisOptions } });
    await runtime.advance(3000);
    expect(log.map((line) => line.includes('`redisOptions.socketTimeout`'))).toEqual([isNamed]);
  });

  it('leave no timer after the node is closed', () => {
    const { runtime, overdue } = setUpCluster();
    overdue.close();
    overdue.add(scriptFor('b'));
    expect(runtime.pendingTimers).toBe(0);
  });
});

describe('Overdue scripts on one server', () => {
  it('cause one warning after a while if the client of the application would wait for ever', async () => {
    const { runtime, log } = setUp({});
    await runtime.advance(2500);
    expect(log).toEqual([]);
    await runtime.advance(60_000);
    expect(log).toEqual([expect.stringContaining('`socketTimeout: 3000`')]);
  });

  it.each([
    ['has that option', { options: { socketTimeout: 10_000 } }, false],
    ['follows Sentinels', { options: { sentinels: [{}] } }, false],
    ['is reconnecting', { status: 'reconnecting' }, false],
    ['belongs to the module', {}, true],
  ])('cause no warning if the client %s', async (_, client, own) => {
    const { runtime, log } = setUp(client, own);
    await runtime.advance(60_000);
    expect(log).toEqual([]);
  });
});
