import { describe, expect, it } from '@jest/globals';
import type { NodeVerb } from '../../../../../lib/stores/redis/node/lock-node.js';
import { MissedReleases } from '../../../../../lib/stores/redis/node/missed-releases.js';

const TIMEOUT_MS = 50;

function missed(verb: NodeVerb, owner: string) {
  return { request: { verb, key: `key of ${owner}`, owner, ttlMs: 0, minToken: 0 }, timeoutMs: TIMEOUT_MS };
}

function takeAll(missedReleases: MissedReleases): string[] {
  return missedReleases.takeAll().map(({ request: { verb, owner } }) => `${verb} ${owner}`);
}

describe('MissedReleases', () => {
  it('returns releases that were not sent or not answered, once', () => {
    const missedReleases = new MissedReleases();
    for (const verb of ['release', 'undo', 'renew', 'raiseFence', 'repair', 'inspect', 'leave'] as const) {
      missedReleases.requestNotSent(missed(verb, 'a'));
      missedReleases.requestNotAnswered(missed(verb, 'b'));
    }
    expect(takeAll(missedReleases)).toEqual(['release a', 'release b', 'undo a', 'undo b', 'leave a', 'leave b']);
    expect(takeAll(missedReleases)).toEqual([]);
  });

  it('ignores releases of owners that never asked this node for a lock', () => {
    const missedReleases = new MissedReleases();
    for (const [verb, owner] of [
      ['acquire', 'a'],
      ['queue', 'b'],
      ['acquire', 'c'],
    ] as const)
      missedReleases.requestNotSent(missed(verb, owner));
    missedReleases.requestNotSent(missed('release', 'a'));
    missedReleases.requestNotSent(missed('undo', 'b'));
    missedReleases.requestNotSent(missed('release', 'd'));
    expect(takeAll(missedReleases)).toEqual(['release d']);
    // The owner was forgotten with its first release, because no owner releases twice.
    missedReleases.requestNotSent(missed('release', 'a'));
    expect(takeAll(missedReleases)).toEqual(['release a']);
  });

  it('records releases of all owners after the node was connected, because renewals can restore their locks', () => {
    const missedReleases = new MissedReleases();
    missedReleases.requestNotSent(missed('acquire', 'a'));
    missedReleases.forget();
    missedReleases.requestNotSent(missed('release', 'a'));
    expect(takeAll(missedReleases)).toEqual(['release a']);
  });

  it('records releases of owners whose attempt was not answered', () => {
    const missedReleases = new MissedReleases();
    missedReleases.requestNotAnswered(missed('acquire', 'a'));
    missedReleases.requestNotSent(missed('release', 'a'));
    expect(takeAll(missedReleases)).toEqual(['release a']);
  });

  it('keeps room for releases while many attempts leave their queues', () => {
    const missedReleases = new MissedReleases();
    for (let index = 0; index < 10_000; index++) missedReleases.requestNotSent(missed('leave', `a${index}`));
    missedReleases.requestNotSent(missed('release', 'b'));
    expect(takeAll(missedReleases).at(-1)).toBe('release b');
  });

  it('records at most 4096 releases', () => {
    const missedReleases = new MissedReleases();
    for (let index = 0; index < 10_000; index++) {
      missedReleases.requestNotSent(missed('release', `a${index}`));
      missedReleases.requestNotAnswered(missed('undo', `b${index}`));
    }
    expect(takeAll(missedReleases)).toHaveLength(4096);
  });
});
