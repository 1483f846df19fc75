import { describe, expect, it } from '@jest/globals';
import { LockUnavailableError } from '../../../../lib/common/errors.js';
import type { RenewalRequest } from '../../../../lib/stores/lock-store.js';
import { answerRenewal } from '../../../../lib/stores/support/answer-renewal.js';
import { FailoverSetup, LEASE_MS, TTL_MS, tokenOf } from './stand-ins.js';

/** An instance whose Redis renews many locks at once. */
async function startWithBatches(): Promise<FailoverSetup> {
  const setup = await FailoverSetup.start();
  const renewMany = (requests: readonly RenewalRequest[], ttlMs: number): void => {
    for (const request of requests) answerRenewal(request, setup.redis.renew(request.key, request.owner, ttlMs));
  };
  Object.assign(setup.redis, { renewMany });
  return setup;
}

/** Returns the answer or the error for each key. */
async function renewBatch({ store, runtime }: FailoverSetup, ...keys: string[]): Promise<unknown[]> {
  const outcomes: unknown[] = keys.map(() => 'unanswered');
  const requests = keys.map((key, index): RenewalRequest => {
    const record = (outcome: unknown): void => void (outcomes[index] = outcome);
    return { key, owner: 'o', renewals: 0, hasEnded: false, renewalAnswered: record, renewalFailed: record };
  });
  store.renewMany(requests, TTL_MS);
  await runtime.advance(0);
  return outcomes;
}

describe('FailoverStore', () => {
  it.each([
    ['REDIS', 'REDIS', 'redis'],
    ['REDIS', 'DRAINING', 'postgres'],
    ['POSTGRES', 'POSTGRES', 'postgres'],
    ['POSTGRES', 'REDIS', 'postgres'],
    ['BOTH', 'REDIS', 'redis'],
  ] as const)('renews a batch of locks from %s in %s on %s', async (before, after, where) => {
    const setup = await startWithBatches();
    await setup.changeTo(before);
    for (const key of ['a', 'b']) tokenOf(await setup.store.acquire(key, 'o', TTL_MS));
    await setup.changeTo(after);
    for (let round = 0; round < 3; round++) {
      await setup.runtime.advance(1000);
      expect(await renewBatch(setup, 'a', 'b', 'unknown')).toEqual([true, true, false]);
      expect(await setup[where].inspect('a')).toMatchObject({ remainingMs: TTL_MS });
    }
  });

  it('moves a lock to PostgreSQL that batches have renewed for longer than its ttl', async () => {
    const setup = await startWithBatches();
    tokenOf(await setup.store.acquire('k', 'o', TTL_MS));
    await setup.runtime.advance(TTL_MS - 1);
    await renewBatch(setup, 'k');
    await setup.runtime.advance(1);
    await setup.changeTo('DRAINING');
    expect(await setup.postgres.inspect('k')).toMatchObject({ owner: 'o' });
  });

  it('renews no batch on Redis after the lease has ended', async () => {
    const setup = await startWithBatches();
    tokenOf(await setup.store.acquire('k', 'o', TTL_MS));
    setup.postgres.downReason = 'no answer';
    await setup.runtime.advance(LEASE_MS);
    expect(await renewBatch(setup, 'k')).toEqual([expect.any(LockUnavailableError)]);
  });
});
