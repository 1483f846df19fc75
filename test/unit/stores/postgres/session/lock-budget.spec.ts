import { beforeEach, describe, expect, it } from '@jest/globals';
import { LockBudget, LockTableFullError } from '../../../../../lib/stores/postgres/session/lock-budget.js';
import { ScriptedServer, serverError, TTL_MS } from '../scripted-server.js';

const COUNT = 'count_locks';
/** More than a session may take without a count. */
const MANY = 100;

describe('LockBudget', () => {
  let server: ScriptedServer;
  let budget: LockBudget;
  beforeEach(() => {
    server = new ScriptedServer();
    budget = new LockBudget(server.createClient(), server.runtime.clock);
  });

  /** The configured size of the lock table is 1000. */
  function setUsed(used: number, version = 170_000): void {
    server.always(COUNT, [{ used: String(used), per_process: '100', processes: '10', version: String(version) }]);
  }

  /** Returns how many of the locks the budget allows. */
  async function take(wanted: number): Promise<number> {
    const rows = await budget.take(wanted, async (allowed) => Array.from({ length: allowed }, () => ({ token: '1' })));
    return rows.length;
  }

  it.each([
    { version: 180_000, limit: 1300 },
    { version: 190_000, limit: 750 },
  ])('allows $limit advisory locks in version $version', async ({ version, limit }) => {
    setUsed(limit - 1, version);
    expect(await take(MANY)).toBe(1);
    setUsed(limit, version);
    await expect(take(1)).rejects.toThrow(LockTableFullError);
  });

  it('lets refused attempts share a count for a moment', async () => {
    setUsed(1300);
    await expect(take(MANY)).rejects.toThrow(LockTableFullError);
    setUsed(0);
    await expect(take(MANY)).rejects.toThrow(LockTableFullError);
    server.runtime.pause(101);
    expect(await take(MANY)).toBe(MANY);
  });

  it('does not rely on an old count', async () => {
    setUsed(0);
    await take(20);
    setUsed(1300);
    server.runtime.pause(1001);
    await expect(take(20)).rejects.toThrow(LockTableFullError);
  });

  it('sets no limit for a role that may not count the locks', async () => {
    server.always(COUNT, serverError('42501'));
    expect([await take(MANY), await take(MANY)]).toEqual([MANY, MANY]);
    expect(server.received(COUNT)).toHaveLength(1);
  });
});

describe('A store whose server has a nearly full lock table', () => {
  it('takes only the locks that fit, and answers each call of the burst', async () => {
    const server = new ScriptedServer();
    const store = await server.openStore();
    const count = { per_process: '100', processes: '10', version: '170000' };
    server.always(COUNT, [{ ...count, used: '1300' }]);
    server.once(COUNT, [{ ...count, used: '1299' }]);
    const attempts = Array.from({ length: MANY }, (_, index) => store.acquire(`k${index}`, 'a', TTL_MS));
    const statuses = (await Promise.allSettled(attempts)).map(({ status }) => status);
    expect(statuses).toEqual(['fulfilled', ...Array.from({ length: MANY - 1 }, () => 'rejected')]);
  });
});
