import { describe, expect, it } from '@jest/globals';
import type { NodeVerb } from '../../../../../lib/stores/redis/node/lock-node.js';
import { RefusedReleases } from '../../../../../lib/stores/redis/node/refused-releases.js';
import { ManualRuntime } from '../../../../../lib/testing/manual-runtime.js';

const TRYAGAIN = 'TRYAGAIN Multiple keys request during rehashing of slot';
const failed = (verb: NodeVerb) => ({ request: { verb, key: 'k', owner: 'o', ttlMs: 0, minToken: 0 }, timeoutMs: 50 });

/** @param refusal the answer to each repeated request */
function setUp(refusal?: string) {
  const runtime = new ManualRuntime();
  const sent: NodeVerb[] = [];
  const releases: RefusedReleases = new RefusedReleases((release) => {
    sent.push(release.request.verb);
    if (refusal) releases.requestFailed(release, refusal);
  }, runtime.timers);
  return { runtime, sent, releases };
}

describe('RefusedReleases', () => {
  it('repeats only requests that free a key, after a refusal that ends by itself', async () => {
    const { runtime, sent, releases } = setUp();
    for (const verb of ['release', 'unshare', 'undo', 'leave', 'acquire', 'renew'] as const) {
      releases.requestFailed(failed(verb), TRYAGAIN);
      releases.requestFailed(failed(verb), 'NOPERM no permissions');
    }
    await runtime.advance(1000);
    expect(sent).toEqual(['release', 'unshare', 'undo', 'leave']);
  });

  it('gives up after about a minute', async () => {
    const { runtime, releases } = setUp(TRYAGAIN);
    releases.requestFailed(failed('release'), TRYAGAIN);
    await runtime.advance(50_000);
    expect(runtime.pendingTimers).toBe(1);
    await runtime.advance(20_000);
    expect(runtime.pendingTimers).toBe(0);
  });

  it('keeps room for a release among many failed attempts', async () => {
    const { runtime, sent, releases } = setUp();
    for (let attempts = 0; attempts < 5000; attempts++) releases.requestFailed(failed('undo'), TRYAGAIN);
    releases.requestFailed(failed('release'), TRYAGAIN);
    await runtime.advance(1000);
    expect(sent).toContain('release');
    expect(sent.length).toBeLessThan(100);
  });

  it('leaves no timer when it is closed', () => {
    const { runtime, releases } = setUp();
    releases.requestFailed(failed('release'), TRYAGAIN);
    releases.close();
    releases.requestFailed(failed('release'), TRYAGAIN);
    expect(runtime.pendingTimers).toBe(0);
  });
});
