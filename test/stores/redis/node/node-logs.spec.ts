import { describe, expect, it } from '@jest/globals';
import { hash } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { connectRedis } from '../../../../lib/stores/redis/connect-redis.js';
import type { RedlockStore } from '../../../../lib/stores/redis/redlock.store.js';
import { eventually } from '../../../support/eventually.js';
import { on } from '../../../support/clients/on-redis.js';
import { setUpRedisNodes, urls } from '../../../support/servers/redis-fixture.js';

const HOUR_MS = 3_600_000;

/** Returns about one name for each 64 candidates, because the logs have 64 parts. */
function namesInOnePart(candidates: number): string[] {
  const names = Array.from({ length: candidates }, (_, index) => `many ${index}`);
  return names.filter((name) => hash('sha256', name, 'buffer')[3]! % 64 === 0);
}

describe('Logs on Redis', () => {
  const { lab, servers } = setUpRedisNodes();

  const lines: string[] = [];

  async function open(count: number, namespace?: string): Promise<RedlockStore> {
    const store = await connectRedis({
      nodes: urls(servers.slice(0, count)),
      ttlMs: 1000,
      nodeTimeout: '2s',
      quarantine: 0,
      namespace,
      log: (line) => void lines.push(line),
    });
    lab.closeAfterTest({ disconnect: () => void store.close() });
    return store;
  }

  it('are written to all nodes that respond, and combined when they are read', async () => {
    const store = await open(3);
    const read = async (): Promise<unknown> => (await store.readLogs!()).get('log');
    await store.appendToLog!('log', 'first', HOUR_MS);
    await servers[0].kill();
    await store.appendToLog!('log', 'second', HOUR_MS);
    // It has lost its data.
    await servers[0].restart();
    expect(await read()).toEqual(['first', 'second']);
    await Promise.all([servers[1].kill(), servers[2].kill()]);
    await eventually(() => store.appendToLog!('log', 'third', HOUR_MS));
    expect(await read()).toEqual(['third']);
  });

  it('reject if no node responds', async () => {
    const store = await open(1);
    await servers[0].kill();
    await eventually(() => expect(store.readLogs!()).rejects.toThrow('not connected'));
    await expect(store.appendToLog!('log', 'entry', HOUR_MS)).rejects.toThrow('not connected');
  });

  it('are separate for each namespace, and are not listed as locks', async () => {
    const [store, billing] = [await open(1), await open(1, 'billing')];
    await store.appendToLog!('mine', 'entry', HOUR_MS);
    await billing.appendToLog!('billing', 'entry', HOUR_MS);
    expect([...(await store.readLogs!()).keys()]).toEqual(['mine']);
    expect([...(await billing.readLogs!()).keys()]).toEqual(['billing']);
    expect(await store.list!({ prefix: '', limit: 10 })).toEqual({ keys: [] });
  });

  it('last for the time of their latest entry', async () => {
    const store = await open(1, 'latest');
    const [log] = namesInOnePart(1000) as [string];
    for (const hours of [1, 3]) await store.appendToLog!(log, 'entry', hours * HOUR_MS);
    expect(await on(servers[0], (redis) => redis.pttl('lock:latest:{%log}:0'))).toBeGreaterThan(2 * HOUR_MS);
  });

  it('expire one by one, also if they share a part', async () => {
    const store = await open(1, 'part');
    const [kept, resumed, ended] = namesInOnePart(1000) as [string, string, string];
    await store.appendToLog!(kept, 'kept', HOUR_MS);
    for (const log of [ended, resumed]) await store.appendToLog!(log, 'expired', 1);
    await sleep(5);
    await store.appendToLog!(resumed, 'new', HOUR_MS);
    expect(Object.fromEntries(await store.readLogs!())).toEqual({ [kept]: ['kept'], [resumed]: ['new'] });
    expect(await on(servers[0], (redis) => redis.get('lock:part:{%log}:0'))).not.toContain('expired');
  });

  it('are all read by name if their parts are too large for one script', async () => {
    const store = await open(1, 'large');
    const names = Array.from({ length: 100 }, (_, index) => `small ${index}`);
    for (const name of names) {
      await store.appendToLog!(name, 'entry', HOUR_MS);
      await store.appendToLog!(`beside ${name}`, 'entry'.padEnd(10_000), HOUR_MS);
    }
    expect((await store.readLogs!(names)).size).toBe(names.length);
  });

  it('have room for 1,000 jobs', async () => {
    await on(servers[0], (redis) => redis.flushall());
    const store = await open(1);
    const entry = JSON.stringify({ at: 1, schedule: '' });
    for (let job = 0; job < 1000; job++) {
      await Promise.all(
        ['scheduled', 'running', 'done'].map((type) => store.appendToLog!(`Jobs.${job} ${type}`, entry, HOUR_MS)),
      );
    }
    expect((await store.readLogs!()).size).toBe(3000);
  });

  it('are limited in number, which is logged once, and expire in Redis', async () => {
    const store = await open(1);
    const names = namesInOnePart(30_000);
    for (const [index, name] of names.entries()) await store.appendToLog!(name, 'entry', HOUR_MS + index);
    expect([...(await store.readLogs!()).keys()].filter((name) => name.startsWith('many'))).toHaveLength(320);
    expect(lines.filter((line) => line.includes('no room for more scheduled jobs'))).toHaveLength(1);
    expect([...(await store.readLogs!([names.at(-1)!, 'unknown']))]).toEqual([[names.at(-1), ['entry']]]);
    const keys = await on(servers[0], (redis) => redis.keys('lock:{%log}:*'));
    const ttls = await Promise.all(keys.map((key) => on(servers[0], (redis) => redis.pttl(key))));
    expect(Math.min(...ttls)).toBeGreaterThan(HOUR_MS / 2);
  });
});
