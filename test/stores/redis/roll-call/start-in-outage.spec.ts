import { describe, expect, it } from '@jest/globals';
import { Redis } from 'ioredis';
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { RETURN_MS } from '../../../../lib/stores/redis/roll-call/roster-lua.js';
import { on } from '../../../support/clients/on-redis.js';
import { eventually } from '../../../support/eventually.js';
import { onTestFinished } from '../../../support/on-test-finished.js';
import type { RedisServer } from '../../../support/servers/redis-server.js';
import { expectEarlyEnd, open, save, settle, startProxy, startRedis, TTL_MS, type Instance } from './instances.js';

async function readWait(server: RedisServer): Promise<number | undefined> {
  const [marker, roster] = await on(server, (redis) => redis.mget('lock:marker', 'lock:roster'));
  const { waitsUntil } = JSON.parse(roster!) as { waitsUntil?: number };
  return waitsUntil && waitsUntil - Number(marker);
}

/** Keeps the wait going until the test ends it, however slow the machine is. */
async function extendWait(server: RedisServer): Promise<void> {
  const script = `
    local roster = cjson.decode(redis.call('GET', KEYS[1]))
    roster.waitsUntil = roster.waitsUntil + ${TTL_MS}
    redis.call('SET', KEYS[1], cjson.encode(roster))`;
  await on(server, (redis) => redis.eval(script, 1, 'lock:roster'));
}

/** Returns an instance that has started while Redis was down, and has been the first to find it back. */
async function restartWithNewcomer(server: RedisServer, start = () => open(server.url)): Promise<Instance> {
  await server.kill();
  const newcomer = await start();
  await server.restart();
  expect(await newcomer.ask()).toBe('paused');
  return newcomer;
}

async function startHolder(server: RedisServer) {
  const proxy = await startProxy(server);
  const { store } = await open(proxy.url());
  await store.acquire('report', 'holder', TTL_MS);
  await settle();
  return { proxy, store };
}

describe('An instance that has started while Redis was down', () => {
  it.each(['a URL', 'its own client'])('with %s lets a holder reclaim its lock', async (kind) => {
    const server = await startRedis();
    const holder = await startHolder(server);
    holder.proxy.cut();
    const newcomer = await restartWithNewcomer(server, async () => {
      if (kind === 'a URL') return open(server.url);
      const client = new Redis(server.url).on('error', () => undefined);
      onTestFinished(() => client.disconnect());
      await once(client, 'reconnecting').catch(() => undefined);
      return open(client);
    });
    expect(await readWait(server)).toBe(RETURN_MS);
    await extendWait(server);
    await sleep(3000);
    expect(await newcomer.ask('report')).toBe('paused');

    await holder.proxy.pass();
    await expectEarlyEnd(newcomer);
    expect(await newcomer.ask('report')).toBe('busy');
    expect(await holder.store.renew('report', 'holder', TTL_MS)).toBe(true);
  });

  it('gets locks if nobody returns, whatever the roster of a snapshot lists', async () => {
    const server = await startRedis();
    const holder = await startHolder(server);
    await save(server);
    holder.proxy.cut();
    const newcomer = await restartWithNewcomer(server);
    await expectEarlyEnd(newcomer);
    expect(newcomer.log).toContainEqual(expect.stringContaining('was down when an instance started'));
  });

  it('does not keep the pause for the next start if it dies during the wait', async () => {
    const server = await startRedis();
    const proxy = await startProxy(server);
    await restartWithNewcomer(server, () => open(proxy.url()));
    proxy.cut();
    await expectEarlyEnd(await open(server.url));
  });

  it('stops waiting when an instance returns that knows that Redis saves each write', async () => {
    const server = await startRedis({ appendonly: true });
    const [holder, frozen] = [await startHolder(server), await startHolder(server)];
    for (const { proxy } of [holder, frozen]) proxy.cut();
    const newcomer = await restartWithNewcomer(server);
    await extendWait(server);
    await holder.proxy.pass();
    await expectEarlyEnd(newcomer);
    expect(await newcomer.ask('report')).toBe('busy');
  });

  it('gets its first lock at once if the server was only out of its reach, or with `quarantine: 0`', async () => {
    const server = await startRedis();
    await server.kill();
    const withoutPause = await open(server.url, { quarantine: 0 });
    await server.restart();
    expect(await withoutPause.ask()).toBe('granted');

    const proxy = await startProxy(server);
    proxy.cut();
    const newcomer = await open(proxy.url());
    await proxy.pass();
    await eventually(() => expect(newcomer.log.at(-1)).toContain('connected again'));
    expect(await newcomer.ask()).toBe('granted');
  });
});

it('An instance that starts after a new Redis gets its first lock at once', async () => {
  const instance = await open((await startRedis()).url);
  expect([await instance.ask(), instance.log]).toEqual(['granted', []]);
});
