import { afterAll, beforeAll, describe, expect, it, jest } from '@jest/globals';
import type { Type } from '@nestjs/common';
import {
  LockManager,
  type Election,
  type Lock,
  type OnLeadershipAcquired,
  type OnLeadershipLost,
} from 'nestjs-fenced-lock';
import { mockFences } from 'nestjs-fenced-lock/testing';
import { defer } from 'rxjs';
import { manualLocks } from '../../support/locks/manual-locks.js';
import { deferred } from '../nest/deferred.js';
import { Snippets } from './snippets.js';

type Leader = ReturnType<typeof manualLocks> & { readonly election: Election; readonly lock: Lock };
type LeaderEvent = (leader: Leader) => unknown;

const snippets = new Snippets('docs/leader-election.md');

const EVENTS: [string, LeaderEvent][] = [
  ['shuts down', ({ locks }) => void locks.shutdown()],
  ['leaves the election', ({ election }) => void election.stop()],
  ['releases its lock', ({ lock }) => lock.release()],
  ['freezes', ({ runtime }) => runtime.pause(60_000)],
  [
    "can't reach the store",
    ({ store, runtime }) => {
      store.fail('renew', 'reject');
      return runtime.advance(60_000);
    },
  ],
];

/** Plays the event while the leader awaits `slowStep`. Resolves when another instance has taken over. */
async function play(
  event: LeaderEvent,
  createLeader: (slowStep: () => Promise<void>) => OnLeadershipAcquired & Partial<OnLeadershipLost>,
): Promise<void> {
  const instance = manualLocks();
  const { locks, memory, store, runtime } = instance;
  const step = deferred();
  const elected = deferred<Lock>();
  const leader = createLeader(() => step.promise);
  const election = await locks.elect('leader', {
    onLeadershipAcquired: (lock) => {
      elected.resolve(lock);
      return leader.onLeadershipAcquired(lock);
    },
    onLeadershipLost: (lock) => leader.onLeadershipLost?.(lock),
  });
  const lock = await elected.promise;
  // In a second leadership, the instance would be right to work again.
  store.fail('acquire', 'reject');
  const standby = await new LockManager(memory, {}, runtime).elect('leader', { onLeadershipAcquired: () => undefined });
  await runtime.advance(0);

  await event({ ...instance, election, lock });
  step.resolve();
  await runtime.advance(2000);

  expect(standby.isLeader).toBe(true);
  await Promise.all([election.stop(), standby.stop()]);
}

beforeAll(() => snippets.write());
afterAll(() => snippets.remove());

describe.each(EVENTS)('A leader of the manual that %s', (_, event) => {
  it("doesn't begin to poll the feed", async () => {
    const { FeedService } = await snippets.claim('class FeedService').load<{ FeedService: Type }>();
    const poll = jest.fn();

    await play(event, (slowStep) =>
      Object.assign(new FeedService(), { poll, loadSettings: () => slowStep().then(() => ({ pauseMs: 1 })) }),
    );

    expect(poll).not.toHaveBeenCalled();
  });

  it('finishes its row of the outbox, and leaves the others to the next leader', async () => {
    const { OutboxService } = await snippets.claim('class OutboxService').load<{ OutboxService: Type }>();
    const rows = [{ id: 1 }, { id: 2 }, { id: 3 }];
    const pool = { query: async (sql: string) => (sql.startsWith('DELETE') ? rows.shift() : { rows }) };
    mockFences(pool);

    await play(event, (slowStep) => new OutboxService(pool, { emit: () => defer(slowStep) }));

    expect(rows).toEqual([{ id: 2 }, { id: 3 }]);
  });

  it('stops a consumer that has started late', async () => {
    const steps: string[] = [];

    await play(event, (connect) => ({
      onLeadershipAcquired: () => connect().then(() => steps.push('consumes')),
      onLeadershipLost: () => steps.push('stops'),
    }));

    expect(steps.slice(-2)).toEqual(['consumes', 'stops']);
  });
});
