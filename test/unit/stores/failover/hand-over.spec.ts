import { describe, expect, it, jest } from '@jest/globals';
import { LockUnavailableError } from '../../../../lib/common/errors.js';
import { LockManager } from '../../../../lib/manager/lock-manager.js';
import { FailoverSetup, TTL_MS } from './stand-ins.js';

/** Shuts an instance down whose PostgreSQL takes the key `fast`, and never answers for `slow`. */
async function shutDownWith(minHolds: Record<string, number | undefined>) {
  const setup = await FailoverSetup.start();
  const { store, postgres, runtime } = setup;
  for (const [key, ms] of Object.entries(minHolds)) {
    await store.acquire(key, 'o', TTL_MS);
    await store.release(key, 'o', ms);
  }
  const acquire = postgres.acquire.bind(postgres);
  jest
    .spyOn(postgres, 'acquire')
    .mockImplementation((key, ...rest) => (key === 'slow' ? new Promise(() => undefined) : acquire(key, ...rest)));
  const signedOff = new LockManager(store, {}, runtime).shutdown().then(() => [...postgres.signedOff]);
  await runtime.advance(1000);
  return { ...setup, signedOff: await signedOff };
}

describe('A shutdown with keys under minHold', () => {
  it('hands them to PostgreSQL and signs off without a word', async () => {
    const { signedOff, log, postgres } = await shutDownWith({ fast: 600_000 });
    expect([signedOff, log]).toEqual([['pod'], []]);
    expect(await postgres.inspect('fast')).toMatchObject({ released: true });
  });

  it('has nothing to hand over for a key that was released without it', async () => {
    const { signedOff, log } = await shutDownWith({ slow: undefined });
    expect([signedOff, log]).toEqual([['pod'], []]);
  });

  it('signs off in time although one is left, and names it', async () => {
    const { signedOff, log } = await shutDownWith({ fast: 600_000, slow: 600_000 });
    expect(signedOff).toEqual(['pod']);
    expect(log).toEqual([expect.stringMatching(/`minHold` of the key "slow" to PostgreSQL.*granted too early/)]);
  });

  it('stays registered if that covers the keys that are left', async () => {
    const { signedOff, log } = await shutDownWith({ slow: TTL_MS });
    expect(signedOff).toEqual([]);
    expect(log).toEqual([expect.stringContaining('This instance stays registered')]);
  });
});

it('sends no report because the connection to PostgreSQL is overloaded', async () => {
  const { store, postgres } = await FailoverSetup.start();
  const overload = new LockUnavailableError('k', [{ node: 'postgres', reason: 'too busy', backlogMs: 3000 }]);
  jest.spyOn(postgres, 'isDone').mockRejectedValue(overload);
  const reports = postgres.reports.length;
  await expect(store.isDone!('k', 'work')).rejects.toBe(overload);
  expect(postgres.reports).toHaveLength(reports);
});
