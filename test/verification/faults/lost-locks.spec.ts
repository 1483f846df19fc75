import { afterEach, beforeEach, describe, expect, it } from '@jest/globals';
import { Redis } from 'ioredis';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { LockLostError } from '../../../lib/common/errors.js';
import { ChildProcess } from '../../support/processes/child-process.js';
import { eventually } from '../../support/eventually.js';
import { RedisAccount } from './accounts.js';
import { abortedAt, setUpRedisNodes, owners, urls } from '../../support/servers/redis-fixture.js';

const { lab, servers } = setUpRedisNodes();

describe.each([1, 3])('A holder that is disconnected from all of %i nodes', (count) => {
  it.each([
    ['the network drops all packets', 'blackhole'],
    ['connections are refused', 'cut'],
  ] as const)('is notified before its deadline and before the next grant, if %s', async (_, fault) => {
    const nodes = servers.slice(0, count);
    const proxies = await lab.proxy(...nodes);
    const manager = await lab.createManager({ nodes: urls(proxies) });
    const other = await lab.createManager({ nodes: urls(nodes) });
    const key = lab.key();
    const first = await manager.acquire(key, { ttl: '2s' });
    const lost = abortedAt(first.signal);
    for (const proxy of proxies) proxy[fault]();
    const cutAt = performance.now();
    const deadline = cutAt + first.remaining;

    const second = await other.acquire(key, { wait: '60s', ttl: '30s' });
    const grantedAt = performance.now();
    const lostAt = await lost;
    expect(lostAt).toBeLessThan(grantedAt);
    expect(lostAt).toBeGreaterThanOrEqual(cutAt);
    // A timer may be late under load. But if the holder had waited for the nodes, it would have taken longer.
    expect(lostAt).toBeLessThan(deadline + 3000);
    expect(first.signal.reason).toBeInstanceOf(LockLostError);
    expect(first.signal.reason).toMatchObject({ reason: 'expired', key });
    expect(first.held).toBe(false);
    expect(second.fencingToken).toBeGreaterThan(first.fencingToken);

    // Its remaining requests and its release do not affect the next holder.
    expect(await first.release()).toBe(false);
    await Promise.all(proxies.map((proxy) => proxy.pass()));
    await eventually(async () => void (await (await manager.acquire(lab.key())).release()));
    await second.renew();
    expect(second.held).toBe(true);
    expect(new Set(await owners(nodes, key)).size).toBe(1);
  });
});

describe('A holder whose process stops running', () => {
  let folder: string;
  let holder: ChildProcess;
  let key: string;
  let token: number;
  let account: RedisAccount;

  beforeEach(async () => {
    folder = await mkdtemp(join(tmpdir(), 'holder-'));
    key = lab.key();
    const name = `account of ${key}`;
    account = new RedisAccount(lab.closeAfterTest(new Redis(servers[0].url)), name);
    holder = await ChildProcess.start(new URL('./fixtures/holder.ts', import.meta.url), {
      args: [urls(servers).join(), key, servers[0].url, name, '1500ms'],
    });
    ({ token } = await holder.next<{ token: number }>(({ token }) => token > 0));
  });
  afterEach(async () => {
    await holder.kill();
    await rm(folder, { recursive: true, force: true });
  });

  const lockStatus = (): Promise<object> => holder.next<{ type: string }>(({ type }) => type === 'status');

  /** Lets another manager acquire the lock and write. */
  const acquireNext = async (): Promise<{ release(): Promise<boolean> }> => {
    const manager = await lab.createManager({ nodes: urls(servers) });
    const second = await manager.acquire(key, { wait: '60s', ttl: '60s' });
    expect(second.fencingToken).toBeGreaterThan(token);
    expect(await account.write(second.fencingToken, 'second')).toBe(true);
    return second;
  };

  /** Checks that the first holder can no longer write, and that the next one keeps the lock. */
  const expectHarmless = async (second: { release(): Promise<boolean> }): Promise<void> => {
    holder.send({ type: 'write' });
    expect(await holder.next<{ type: string }>(({ type }) => type === 'wrote')).toMatchObject({ accepted: false });
    expect(await account.read()).toBe('second');
    await holder.next<{ type: string }>(({ type }) => type === 'aborted');
    expect(await second.release()).toBe(true);
  };

  it('keeps its lock for longer than the ttl while it runs', async () => {
    const manager = await lab.createManager({ nodes: urls(servers) });
    const before = (await manager.inspect(key)).remainingMs!;
    let last = before;
    await eventually(async () => {
      const { remainingMs } = await manager.inspect(key);
      const rose = remainingMs! > last;
      last = remainingMs!;
      expect(rose).toBe(true);
    });
    holder.send({ type: 'check' });
    expect(await lockStatus()).toMatchObject({ held: true, remaining: expect.any(Number), abortedAfter: false });
    holder.send({ type: 'write' });
    expect(await holder.next<{ type: string }>(({ type }) => type === 'wrote')).toMatchObject({ accepted: true });
  });

  it('notices the loss immediately after its event loop was blocked, before any timer fires', async () => {
    const until = join(folder, 'stop');
    holder.send({ type: 'block', until });
    await holder.next<{ type: string }>(({ type }) => type === 'blocking');
    const second = await acquireNext();
    await writeFile(until, '');
    expect(await lockStatus()).toMatchObject({
      held: false,
      remaining: 0,
      refusal: 'LOCK_LOST',
      abortedBefore: false, // no timer has run yet
      abortedAfter: true,
    });
    await expectHarmless(second);
  });

  it('notices the loss immediately after a pause that exceeds its lease', async () => {
    holder.freeze();
    const second = await acquireNext();
    holder.send({ type: 'check' });
    holder.thaw();
    expect(await lockStatus()).toMatchObject({ held: false, remaining: 0, refusal: 'LOCK_LOST', abortedAfter: true });
    await expectHarmless(second);
  });
});
