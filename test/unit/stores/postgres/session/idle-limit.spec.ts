import { beforeEach, describe, expect, it } from '@jest/globals';
import type { PostgresStore } from '../../../../../lib/stores/postgres/postgres.store.js';
import { HEARTBEAT_MS, LONG_TTL_MS, ScriptedServer, TIMEOUT_MS, TTL_MS } from '../scripted-server.js';

let server: ScriptedServer;
let store: PostgresStore;
beforeEach(async () => {
  server = new ScriptedServer();
  store = await server.openStore();
});

const limitFor = (ttlMs: number): number => ttlMs + HEARTBEAT_MS + TIMEOUT_MS;

async function changes(): Promise<number[]> {
  await server.settle();
  return server.received('set_idle_limit').map((values) => Number(values![0]));
}

describe('The idle limit of a session', () => {
  it('outlasts the longest lease that is still held', async () => {
    await store.acquire('short', 'a', TTL_MS);
    await store.acquire('long', 'a', LONG_TTL_MS);
    await store.acquire('longest', 'a', 2 * LONG_TTL_MS);
    await store.acquire('also long', 'a', LONG_TTL_MS);
    await store.release('longest', 'a');
    expect(await changes()).toEqual([LONG_TTL_MS, 2 * LONG_TTL_MS, LONG_TTL_MS].map(limitFor));
  });

  it('is raised by a renewal with a longer ttl', async () => {
    await store.acquire('k', 'a', TTL_MS);
    await store.renew('k', 'a', LONG_TTL_MS);
    expect(await changes()).toEqual([limitFor(LONG_TTL_MS)]);
  });

  it('is lowered once in each heartbeat during a series of long locks, and at once after a pause', async () => {
    const lockBriefly = async (): Promise<void> => {
      await store.acquire('k', 'a', LONG_TTL_MS);
      await store.release('k', 'a');
    };
    for (let count = 0; count < 3; count++) await lockBriefly();
    const [raised, lowered] = await changes();
    expect(lowered).toBeLessThan(raised!);
    expect(await changes()).toEqual([raised, lowered, raised]);
    await server.runtime.advance(HEARTBEAT_MS);
    expect(await changes()).toEqual([raised, lowered, raised, lowered]);
    await server.runtime.advance(HEARTBEAT_MS);
    await lockBriefly();
    expect(await changes()).toEqual([raised, lowered, raised, lowered, raised, lowered]);
  });
});
