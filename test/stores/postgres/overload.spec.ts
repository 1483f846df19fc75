import { afterAll, afterEach, beforeAll, describe, expect, it } from '@jest/globals';
import { LockUnavailableError } from '../../../lib/common/errors.js';
import { LockManager } from '../../../lib/locks/lock-manager.js';
import type { PostgresOptions } from '../../../lib/stores/postgres/index.js';
import { eventually } from '../../support/eventually.js';
import { TcpProxy } from '../../support/tcp-proxy.js';
import { PostgresLab } from './postgres-lab.js';

const TTL_MS = 60_000;

describe('PostgresStore with more requests than its connection can carry', () => {
  let lab: PostgresLab;
  beforeAll(async () => void (lab = await PostgresLab.start(['-c', 'log_statement=all'])), 60_000);
  afterEach(() => lab.endTest());
  afterAll(() => lab?.stop());

  async function openThroughProxy(options?: Omit<PostgresOptions, 'connection' | 'mode'>) {
    const proxy = await TcpProxy.start(lab.server.port);
    lab.onEnd(() => proxy.close());
    return { proxy, store: await lab.open(options, lab.server.url.replace(`:${lab.server.port}`, `:${proxy.port}`)) };
  }

  it('sends a renewal before thousands of earlier attempts', async () => {
    const { proxy, store } = await openThroughProxy();
    const locks = new LockManager(store);
    await locks.acquire('job:billing', { ttl: '6s' });
    const renewedOrLost = new Promise<string>((resolve) => {
      locks.on('renewed', ({ key }) => key === 'job:billing' && resolve('renewed'));
      locks.on('lost', ({ key }) => key === 'job:billing' && resolve('lost'));
    });
    proxy.delay(2);
    const attempts = Array.from({ length: 4000 }, (_, index) => locks.withLock(`ticket:${index}`, () => undefined));
    const ended = Promise.allSettled(attempts);
    expect(await renewedOrLost).toBe('renewed');
    await store.close();
    await ended;
  });

  it('sends releases before attempts, and attempts in order', async () => {
    const { proxy, store } = await openThroughProxy();
    await store.acquire('held', 'o', TTL_MS);
    proxy.delay(2);
    const order: string[] = [];
    const attempts = ['a', 'b', 'c', 'd'].map((key) => store.acquire(key, 'o', TTL_MS).then(() => order.push(key)));
    await Promise.all([...attempts, store.release('held', 'o').then(() => order.push('released'))]);
    expect(order).toEqual(['a', 'released', 'b', 'c', 'd']);
  });

  it('rejects attempts that would wait longer than `timeout`, and keeps its locks', async () => {
    const { proxy, store } = await openThroughProxy({ timeout: '2s' });
    await store.acquire('held', 'o', TTL_MS);
    const log = await lab.logFromNow();
    proxy.delay(250);
    const waiting = Array.from({ length: 16 }, (_, index) => store.acquire(`burst:${index}`, 'o', TTL_MS));
    await waiting[1];
    const refused = await store.acquire('late', 'o', TTL_MS).catch((error: unknown) => error);
    expect(refused).toBeInstanceOf(LockUnavailableError);
    expect((refused as Error).message).toMatch(
      /^Lock "late" is unavailable: postgres 127\.0\.0\.1:\d+: this process sends more requests than its connection can carry, so this one would wait for \d+ ms\. Try again later\./,
    );
    await proxy.pass();
    expect((await Promise.all(waiting)).every(({ acquired }) => acquired)).toBe(true);
    expect(await store.acquire('late', 'o', TTL_MS)).toMatchObject({ acquired: true });
    expect(await store.renew('held', 'o', TTL_MS)).toBe(true);
    expect(log()).not.toContain('lock_undo'); // nothing was sent, so there is nothing to undo
  });

  it('sends two statements for a key that another process holds, however many callers want it', async () => {
    const [holder, store] = [await lab.open(), await lab.open()];
    await holder.acquire('wanted', 'o', TTL_MS);
    const log = await lab.logFromNow();
    const answers = await Promise.all(
      Array.from({ length: 1000 }, (_, index) => store.acquire('wanted', `${index}`, TTL_MS)),
    );
    expect(answers.filter(({ acquired }) => acquired)).toEqual([]);
    await lab.rows(`select 'end of the attempts'`);
    await eventually(() => expect(log()).toContain('end of the attempts'));
    expect(log().match(/execute lock_acquire:/g)).toHaveLength(2);
  });

  it('does not refuse a call because of an attempt that began before the call', async () => {
    const holder = await lab.open();
    const { proxy, store } = await openThroughProxy();
    await holder.acquire('freed', 'o', TTL_MS);
    await store.acquire('other', 'o', TTL_MS); // prepares the statement
    proxy.blackhole({ lane: 'replies' });
    const answered = proxy.replied(/[^]/);
    const early = store.acquire('freed', 'early', TTL_MS);
    await answered;
    await holder.release('freed', 'o');
    const late = store.acquire('freed', 'late', TTL_MS);
    await proxy.pass();
    expect(await early).toMatchObject({ acquired: false });
    expect(await late).toMatchObject({ acquired: true });
  });
});
