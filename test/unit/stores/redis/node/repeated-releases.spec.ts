import { describe, expect, it } from '@jest/globals';
import type { NodeRequest, NodeVerb } from '../../../../../lib/stores/redis/node/lock-node.js';
import { classify } from '../../../../../lib/stores/redis/node/node-errors.js';
import { RepeatedReleases } from '../../../../../lib/stores/redis/node/repeated-releases.js';
import { ManualRuntime } from '../../../../../lib/testing/manual-runtime.js';

const TRYAGAIN = 'TRYAGAIN Multiple keys request during rehashing of slot';

function request(verb: NodeVerb, owner = 'o', key = 'k'): NodeRequest {
  return { verb, key, owner, ttlMs: 0, minToken: 0 };
}

/** @param refusal the answer to each repeated request */
function setUp(refusal?: string) {
  const runtime = new ManualRuntime();
  const sent: string[] = [];
  const releases: RepeatedReleases = new RepeatedReleases((release) => {
    sent.push(`${release.verb} ${release.owner}`);
    releases.requestSent(release);
    if (refusal) releases.requestFailed(release, classify(refusal));
  }, runtime.timers);
  const sentBy = (event: 'repeatOwed' | 'primaryChanged'): string[] => {
    releases[event]();
    return sent.splice(0);
  };
  return { runtime, sent, releases, sentBy };
}

describe('Releases that a node has missed', () => {
  it('are repeated once, whether they were not sent or not answered', () => {
    const { releases, sentBy } = setUp();
    for (const verb of ['release', 'undo', 'renew', 'raiseFence', 'repair', 'inspect', 'leave'] as const) {
      releases.requestNotSent(request(verb, 'a'));
      releases.requestNotAnswered(request(verb, 'b'));
    }
    expect(sentBy('repeatOwed')).toEqual(['release a', 'release b', 'undo a', 'undo b', 'leave a', 'leave b']);
    expect(sentBy('repeatOwed')).toEqual([]);
  });

  it('are ignored for attempts that never reached the node', () => {
    const { releases, sentBy } = setUp();
    for (const each of [request('acquire', 'a'), request('queue', 'b'), request('acquire', 'd', 'other key')]) {
      releases.requestNotSent(each);
    }
    for (const each of [request('release', 'a'), request('undo', 'b'), request('release', 'd')]) {
      releases.requestNotSent(each);
    }
    expect(sentBy('repeatOwed')).toEqual(['release d']);
    // The attempt was forgotten with its first release.
    releases.requestNotSent(request('release', 'a'));
    expect(sentBy('repeatOwed')).toEqual(['release a']);
  });

  it('are kept for all owners after the node was back, because renewals can restore their locks', () => {
    const { releases, sentBy } = setUp();
    releases.requestNotSent(request('acquire'));
    releases.nodeRecovered();
    releases.requestNotSent(request('release'));
    expect(sentBy('repeatOwed')).toEqual(['release o']);
  });

  it('are kept for an attempt that was not answered', () => {
    const { releases, sentBy } = setUp();
    releases.requestNotAnswered(request('acquire'));
    releases.requestNotSent(request('release'));
    expect(sentBy('repeatOwed')).toEqual(['release o']);
  });

  it('have room while many attempts leave their queues', () => {
    const { releases, sentBy } = setUp();
    for (let index = 0; index < 10_000; index++) releases.requestNotSent(request('leave', `a${index}`));
    releases.requestNotSent(request('release', 'b'));
    expect(sentBy('repeatOwed').at(-1)).toBe('release b');
  });

  it('are limited to 4096', () => {
    const { releases, sentBy } = setUp();
    for (let index = 0; index < 10_000; index++) {
      releases.requestNotSent(request('release', `a${index}`));
      releases.requestNotAnswered(request('undo', `b${index}`));
    }
    expect(sentBy('repeatOwed')).toHaveLength(4096);
  });
});

describe('Releases that a node refuses', () => {
  it('are repeated if the refusal ends by itself', async () => {
    const { runtime, sent, releases } = setUp();
    for (const verb of ['release', 'unshare', 'undo', 'leave', 'acquire', 'renew'] as const) {
      releases.requestFailed(request(verb), classify(TRYAGAIN));
      releases.requestFailed(request(verb), classify('NOPERM no permissions'));
    }
    await runtime.advance(1000);
    expect(sent).toEqual(['release o', 'unshare o', 'undo o', 'leave o']);
  });

  it('are given up after about a minute', async () => {
    const { runtime, releases } = setUp(TRYAGAIN);
    releases.requestFailed(request('release'), classify(TRYAGAIN));
    await runtime.advance(50_000);
    expect(runtime.pendingTimers).toBe(1);
    await runtime.advance(20_000);
    expect(runtime.pendingTimers).toBe(0);
  });

  it('have room among many failed attempts', async () => {
    const { runtime, sent, releases } = setUp();
    for (let attempts = 0; attempts < 5000; attempts++) releases.requestFailed(request('undo'), classify(TRYAGAIN));
    releases.requestFailed(request('release'), classify(TRYAGAIN));
    await runtime.advance(1000);
    expect(sent).toContain('release o');
    expect(sent.length).toBeLessThan(100);
  });

  it('leave no timer after the node is closed', () => {
    const { runtime, releases } = setUp();
    releases.requestFailed(request('release'), classify(TRYAGAIN));
    releases.close();
    releases.requestFailed(request('release'), classify(TRYAGAIN));
    expect(runtime.pendingTimers).toBe(0);
  });
});

describe('Releases that a primary has got', () => {
  it('are repeated on each later primary, and not after a mere reconnect', () => {
    const { releases, sentBy } = setUp();
    for (const verb of ['release', 'unshare', 'undo', 'acquire', 'renew', 'markDone'] as const) {
      releases.requestSent(request(verb, verb));
    }
    expect(sentBy('repeatOwed')).toEqual([]);
    const expected = ['release release', 'unshare unshare', 'undo undo'];
    expect([sentBy('primaryChanged'), sentBy('primaryChanged')]).toEqual([expected, expected]);
  });

  it.each([
    request('acquire'),
    request('queue'),
    request('share'),
    request('repair'),
    { ...request('transfer', 'other'), newOwner: 'o' },
  ])('are not repeated if the owner has got the key again by $verb', (again) => {
    const { releases, sentBy } = setUp();
    releases.requestSent(request('release'));
    releases.requestSent(again);
    expect(sentBy('primaryChanged')).toEqual([]);
  });

  it('are repeated only after their reply, if the repetition could overtake them', () => {
    const { releases, sent, sentBy } = setUp();
    const [answered, open] = [request('release', 'answered'), request('release', 'open')];
    for (const release of [answered, open]) {
      releases.requestSent(release);
      releases.keepInOrder(release);
    }
    releases.requestEnded(answered);
    expect(sentBy('primaryChanged')).toEqual(['release answered']);
    releases.requestEnded(open);
    releases.requestEnded(open);
    expect(sent).toEqual(['release open']);
  });

  it('are limited to those of the last 4096 locks', () => {
    const { releases, sentBy } = setUp();
    for (let index = 0; index < 10_000; index++) {
      releases.requestSent(request('acquire', String(index)));
      releases.requestSent(request('release', String(index)));
    }
    const sent = sentBy('primaryChanged');
    expect([sent.length, sent[0], sent.at(-1)]).toEqual([4096, 'release 5904', 'release 9999']);
  });

  it('are fewer until a replica is known, and keep their order then', () => {
    const { releases, sentBy } = setUp();
    for (let index = 0; index < 2000; index++) releases.requestSent(request('release', String(index)), index >= 1000);
    // The places of the small ring that came after the 1000th release were overwritten.
    expect(sentBy('primaryChanged')).toEqual(Array.from({ length: 1232 }, (_, index) => `release ${768 + index}`));
  });

  it('are not displaced by attempts that fail at once', () => {
    const { releases, sentBy } = setUp();
    releases.requestSent(request('release'));
    for (let index = 0; index < 10_000; index++) {
      releases.requestNotSent(request('acquire', String(index)));
      releases.requestSent(request('undo', String(index)));
    }
    expect(sentBy('primaryChanged')).toEqual(['release o']);
  });
});
