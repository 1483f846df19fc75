import { describe, expect, it } from '@jest/globals';
import { LockBusyError, LockLostError, LockUnavailableError } from '../../../lib/common/errors.js';
import type { Lock } from '../../../lib/locks/lock.js';
import { podName } from '../../../lib/stores/support/owner.js';
import { on } from '../../support/clients/on-redis.js';
import { PHRASES } from '../../support/phrases.js';
import { setUpRedisNodes, lockName, urls } from '../../support/servers/redis-fixture.js';

const { lab, servers } = setUpRedisNodes();

async function failure<E extends Error>(attempt: Promise<unknown>, type: abstract new (...args: any[]) => E) {
  const error: unknown = await attempt.then(
    () => new Error('it did not fail'),
    (reason: unknown) => reason,
  );
  expect(error).toBeInstanceOf(type);
  return error as E;
}

describe.each([1, 3])('With %i nodes, the error message', (count) => {
  const nodes = (): string[] => urls(servers.slice(0, count));

  it('for a busy key contains its holder, the start of the lock and its latest end', async () => {
    const [manager, other] = [await lab.createManager({ nodes: nodes() }), await lab.createManager({ nodes: nodes() })];
    const key = lab.key();
    const before = Date.now();
    await using _ = await manager.acquire(key, { ttl: 20 });
    const error = await failure(other.acquire(key), LockBusyError);
    expect(error.fullMessage).toMatch(
      /\(pid \d+\).* \d{4}-\d\d-\d\d \d\d:\d\d:\d\d UTC.* (19|20) s\b.* \d{4}-\d\d-\d\d \d\d:\d\d:\d\d UTC/,
    );
    expect(error.holder).toEqual({ pod: podName(), pid: process.pid, since: expect.any(Date) });
    expect(error.holder!.since.getTime()).toBeGreaterThanOrEqual(before);
  });

  it('for a key that stays locked after its release contains the reason `minHold`', async () => {
    const [manager, other] = [await lab.createManager({ nodes: nodes() }), await lab.createManager({ nodes: nodes() })];
    const key = lab.key();
    await (await manager.acquire(key, { minHold: 20 })).release();
    const error = await failure(other.acquire(key), LockBusyError);
    expect(error.fullMessage).toMatch(/was released by \S+ \(pid \d+\), and stays taken for another .* \(`minHold`/);
    expect(error.fullMessage).not.toContain(PHRASES.holder);
  });

  it('for a failed renewal contains how long the lock is still held', async () => {
    const manager = await lab.createManager({ nodes: nodes() });
    const lock = await manager.acquire(lab.key(), { ttl: 60 });
    await Promise.all(servers.slice(0, count).map((server) => server.kill()));
    const { fullMessage } = await failure(lock.renew(), LockUnavailableError);
    expect(fullMessage).toMatch(/could not be renewed: .* still held for \d{5} ms: call `renew\(\)` again/);
    lock.assertHeld();
  });
});

it('The error message for a split vote names no holder', async () => {
  const manager = await lab.createManager({ nodes: urls(servers) });
  const key = lab.key();
  await Promise.all(servers.map((server, node) => on(server, (redis) => redis.set(lockName(key), `other-${node}`))));
  const { fullMessage } = await failure(manager.acquire(key), LockBusyError);
  expect(fullMessage).toContain('none of them got a majority of the nodes');
  expect(fullMessage).not.toContain(PHRASES.holder);
});

it('The error message for a renewal after the release advises to await all work in the callback', async () => {
  const manager = await lab.createManager({ nodes: urls(servers.slice(0, 1)) });
  let escaped!: Lock;
  await manager.withLock(lab.key(), (lock) => void (escaped = lock));
  const { fullMessage } = await failure(escaped.renew(), LockLostError);
  expect(fullMessage).toMatch(/went on after the lock was released\. Await all work inside the `withLock` callback/);
  expect(fullMessage).not.toContain('`ttl`');
});

it('A shutdown with 250 locks logs each warning once, with the first keys', async () => {
  const lines: string[] = [];
  const manager = await lab.createManager({ nodes: urls(servers.slice(0, 1)), log: (line) => lines.push(line) });
  const key = lab.key();
  await Promise.all(Array.from({ length: 250 }, (_, index) => manager.acquire(`${key}:${index}`)));
  await manager.shutdown(100);
  expect(lines).toEqual([
    expect.stringContaining(`250 locks ("${key}:0", "${key}:1", "${key}:2" and 247 more)`),
    expect.stringMatching(/^The work under 250 locks .* has not stopped/),
  ]);
  expect(lines[0]).toContain('`shutdownTimeout`');
});
