import { describe, expect, it } from '@jest/globals';
import { Redis } from 'ioredis';
import { LockTicketError, LockUnavailableError } from '../../../../lib/common/errors.js';
import { OWN_CONNECTIONS } from '../../../support/clients/node-redis.js';
import { on } from '../../../support/clients/on-redis.js';
import { eventually } from '../../../support/eventually.js';
import { onTestFinished } from '../../../support/on-test-finished.js';
import { LEAST_RULES } from '../../../support/servers/least-user.js';
import { expectEarlyEnd, open, save, settle, startProxy, startRedis, TTL_MS } from './instances.js';

describe('After a restart of one Redis', () => {
  it.each(OWN_CONNECTIONS)('locks, slots and keys under `minHold` continue: %s', async (_, toEntry) => {
    const server = await startRedis({ args: ['--user', 'least', 'on', '>secret', ...LEAST_RULES] });
    const url = `redis://least:secret@127.0.0.1:${server.port}`;
    const [holder, other] = [await open(toEntry(url)), await open(toEntry(url))];
    const earlier = await other.locks.acquire('report');
    await save(server);
    await earlier.release();
    const locks = [
      await holder.locks.acquire('report'),
      await holder.locks.acquire(['from', 'to']),
      await holder.locks.acquire('pool', { slots: 1 }),
      ...(await Promise.all(Array.from({ length: 600 }, (_, index) => holder.locks.acquire(`many:${index}`)))),
    ];
    await holder.locks.withLock('mail', { minHold: '5m' }, () => undefined);

    await server.restart();
    await expectEarlyEnd(other);

    for (const key of ['report', 'from', 'to', 'mail', 'many:599']) expect(await other.ask(key)).toBe('busy');
    expect(await other.locks.tryAcquire('pool', { slots: 1 })).toBeNull();
    expect(await other.locks.inspect('report')).toMatchObject({ fencingToken: locks[0]!.fencingToken });
    expect(await other.locks.inspect('mail')).toMatchObject({ released: true });
    expect(await Promise.all(locks.map((lock) => lock.release()))).not.toContain(false);
    expect((await other.locks.acquire('report')).fencingToken).toBeGreaterThan(locks[0]!.fencingToken);
    await eventually(() =>
      expect(other.log.filter((line) => /pause/.test(line))).toEqual([
        expect.stringContaining('The pause ends sooner'),
        expect.stringContaining('its pause has ended'),
      ]),
    );
    const refusals = (await on(server, (redis) => redis.acl('LOG'))) as unknown[][];
    expect(refusals.filter((entry) => !entry.some((word) => /^client\|/.test(String(word))))).toEqual([]);
  });

  it("a renewal that the application's client sends before the reclaim doesn't end the lock", async () => {
    const server = await startRedis();
    const client = new Redis(server.url, { keyPrefix: 'app:' }).on('error', () => undefined);
    onTestFinished(() => client.disconnect());
    const { store } = await open(client);
    await store.acquire('report', 'holder', TTL_MS);
    server.freeze();
    const renewal = store.renew('report', 'holder', TTL_MS).catch(() => 'unknown');
    await server.restart();
    expect(await renewal).not.toBe(false);
    expect(await eventually(() => store.renew('report', 'holder', TTL_MS))).toBe(true);
  });

  it('work that has ended during the outage has its marker before the first grant', async () => {
    const server = await startRedis();
    const [worker, other] = [await open(server.url), await open(server.url)];
    let runs = 0;
    const killed = Promise.withResolvers<void>();
    const first = worker.locks.withLock('order', { once: 'charge', rememberFor: '1d' }, async () => {
      runs++;
      await server.kill().then(killed.resolve);
    });
    await Promise.race([killed.promise, first]);
    await settle();
    await server.restart();
    await other.locks.withLock('order', { once: 'charge', rememberFor: '1d', wait: '30s' }, () => runs++);
    await first;
    expect(runs).toBe(1);
  });

  it("a waiting call doesn't wait for the attempts in the queue of a snapshot", async () => {
    const server = await startRedis();
    const { locks } = await open(server.url);
    const lock = await locks.acquire('report');
    const earlier = locks.withLock('report', { wait: '30s' }, () => undefined);
    await eventually(async () => expect(await locks.inspect('report')).toMatchObject({ waiters: 1 }));
    const queue = await on(server, (redis) => redis.get('lock:{report}:free'));
    await Promise.all([lock.release(), earlier]);
    await on(server, (redis) => redis.set('lock:{report}:free', Array(20).fill(queue).join(' ')));
    await save(server);
    await server.restart();
    expect(await locks.withLock('report', { wait: '15s' }, () => 'granted')).toBe('granted');
  });

  it('a lock that was released during the outage stays free', async () => {
    const server = await startRedis();
    const [holder, other] = [await open(server.url), await open(server.url)];
    const lock = await holder.locks.acquire('report');
    await server.kill();
    await lock.release();
    await server.restart();
    await expectEarlyEnd(other);
    expect(await other.ask('report')).toBe('granted');
  });

  it('a lock that was released by force stays free', async () => {
    const server = await startRedis();
    const [holder, operator] = [await open(server.url), await open(server.url, { readOnly: true })];
    const [forced, kept] = [await holder.locks.acquire('forced'), await holder.locks.acquire('kept')];
    await holder.locks.withLock('mail', { minHold: '5m' }, () => undefined);
    for (const key of ['forced', 'mail']) expect(await operator.store.forceRelease(key)).toBe(true);
    await settle();
    await server.restart();
    await eventually(async () => expect(await holder.locks.inspect('kept')).toMatchObject({ locked: true }));
    for (const key of ['forced', 'mail']) expect(await holder.locks.inspect(key)).toMatchObject({ locked: false });
    expect([await forced.release(), kept.held]).toEqual([false, true]);
    await expectEarlyEnd(holder);
  });

  it('a lock is not written over that of a later holder', async () => {
    const server = await startRedis();
    const proxy = await startProxy(server);
    const [earlier, later] = [await open(proxy.url()), await open(server.url)];
    await earlier.store.acquire('report', 'earlier', TTL_MS);
    proxy.cut();
    await later.store.forceRelease('report');
    await later.store.acquire('report', 'later', TTL_MS);
    await server.restart();
    await eventually(async () => expect(await later.store.inspect('report')).toMatchObject({ owner: 'later' }));
    await proxy.pass();
    expect(await eventually(() => earlier.store.renew('report', 'earlier', TTL_MS))).toBe(false);
    await expectEarlyEnd(later);
    expect(await later.store.inspect('report')).toMatchObject({ owner: 'later' });
  });

  it('a lock that a flush has deleted does not come back', async () => {
    const server = await startRedis();
    const holder = await open(server.url);
    await holder.store.acquire('report', 'holder', TTL_MS);
    await on(server, (redis) => redis.flushdb());
    expect(await holder.ask()).toBe('paused');
    await eventually(() => expect(holder.log).toContainEqual(expect.stringContaining('was emptied')));
    await server.restart();
    expect(await eventually(() => holder.store.renew('report', 'holder', TTL_MS))).toBe(false);
  });
});

describe('A ticket', () => {
  it('that a snapshot brings back gives its lock no second holder, and an unused one works after the pause', async () => {
    const server = await startRedis();
    const [first, second] = [await open(server.url), await open(server.url)];
    const used = await (await first.locks.acquire('export:1')).transfer({ within: '10m' });
    const unused = await (await first.locks.acquire('export:2')).transfer({ within: '10m' });
    await save(server);
    const lock = await first.locks.resume(used);
    await server.restart();

    expect(await second.ask()).toBe('paused');
    await expect(second.locks.resume(unused)).rejects.toThrow(LockUnavailableError);
    await expectEarlyEnd(second);
    await expect(second.locks.resume(used)).rejects.toThrow(LockTicketError);
    expect(await second.locks.inspect('export:1')).toMatchObject({ fencingToken: lock.fencingToken });
    expect(await lock.release()).toBe(true);
    expect((await second.locks.resume(unused)).held).toBe(true);
  });

  it('that Redis has lost is refused with that cause', async () => {
    const server = await startRedis();
    const instance = await open(server.url);
    const ticket = await (await instance.locks.acquire('seat')).transfer({ within: '10m' });
    await server.restart();
    await expectEarlyEnd(instance);
    await expect(instance.locks.resume(ticket)).rejects.toThrow('the store has lost its data');
  });
});
