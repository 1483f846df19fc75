import { beforeEach, describe, expect, it, jest } from '@jest/globals';
import { LockUnavailableError } from '../../../../lib/common/errors.js';
import type { AcquireResult } from '../../../../lib/stores/lock-store.js';
import type { MarkCombiningStore } from '../../../../lib/stores/support/combined-marks.js';
import type { TurnTakingStore } from '../../../../lib/stores/support/turn-taking.js';
import { LOCK_TIMEOUT, ScriptedServer, TTL_MS } from './scripted-server.js';

const NAMES = ['start', 'import'];
const MARKS = [{ name: 'import', rememberForMs: 5000 }];
const RELEASED = [{ released: 't', is_owner: 't' }];

let server: ScriptedServer;
let store: MarkCombiningStore & TurnTakingStore;
beforeEach(async () => {
  server = new ScriptedServer();
  store = (await server.openStore()) as typeof store;
});

const attempt = (key = 'k', owner = 'a'): Promise<AcquireResult> => store.acquire(key, owner, TTL_MS, undefined, NAMES);

describe('An attempt that reads marks', () => {
  it.each([
    ['is refused with those that the key has', { marks: '[1]' }, { acquired: false, marks: ['import'] }],
    ['names none if the key is only taken', { marks: '[]' }, { acquired: false, marks: [] }],
    ['rules them out', { marks: '[]', token: '7', is_settled: 't' }, { acquired: true, marks: { hasNoMarks: true } }],
    [
      'does not rule out that of the last holder if its snapshot may lack it',
      { marks: '[]', token: '7', is_settled: 'f' },
      { acquired: true, marks: { hasNoMarks: false } },
    ],
  ])('%s', async (_, row, result) => {
    server.once('lock_acquire_unless_marked', [row]);
    expect(await attempt()).toMatchObject(result);
  });

  describe('after another holder came in between', () => {
    beforeEach(() => server.once('lock_acquire_unless_marked', [{ marks: '[]', is_outdated: 't' }]));

    it('gets the key, but does not rule out a mark that came after its second look', async () => {
      expect(await attempt()).toMatchObject({ acquired: true, marks: { hasNoMarks: false } });
    });

    it('is refused with the mark of that holder', async () => {
      server.once('lock_is_done', [{ place: '2' }]);
      expect(await attempt()).toEqual({ acquired: false, marks: ['import'] });
    });
  });
});

describe('A release that writes marks', () => {
  let release: (key?: string, acquireNext?: () => void) => Promise<boolean>;
  beforeEach(async () => {
    const grant = await attempt();
    if (!grant.acquired) throw new Error('not granted');
    release = (key = 'k', acquireNext) =>
      grant.marks!.releaseWith(MARKS, () =>
        store.release(key, 'a', 0, acquireNext && { needsCount: false, acquireNext }),
      );
  });

  const isFree = async (key = 'k'): Promise<boolean> => (await store.acquire(key, 'b', TTL_MS)).acquired;

  it('sends each with its time, frees the key, and lets the next call go on', async () => {
    const acquireNext = jest.fn();
    expect(await release('k', acquireNext)).toBe(true);
    expect(server.received('lock_release_marking')[0]!.slice(-2)).toEqual([['696d706f7274'], ['5000']]);
    expect(acquireNext).toHaveBeenCalledTimes(1);
    expect(await isFree()).toBe(true);
  });

  it('reports that the key was released by force', async () => {
    server.once('lock_release_marking', [{ released: 't', is_owner: 'f' }]);
    expect(await release()).toBe(false);
  });

  it('keeps the key if it fails, and leaves no marks for a later release', async () => {
    server.once('lock_release_marking', LOCK_TIMEOUT);
    await expect(release()).rejects.toThrow(LockUnavailableError);
    expect(await isFree()).toBe(false);
    expect(await store.release('k', 'a')).toBe(true);
    expect(server.received('lock_release')).toHaveLength(1);
  });

  it('writes none for a further key, and frees that also after a failure', async () => {
    await attempt('further');
    server.once('lock_release_marking', LOCK_TIMEOUT);
    expect(await release('further')).toBe(true);
    expect(server.received('lock_release_marking')[0]!.slice(-2)).toEqual([[], []]);
    expect(await isFree('further')).toBe(true);
  });

  it.each([
    ['k', 'succeeds', RELEASED, 0],
    ['k', 'fails', LOCK_TIMEOUT, 1],
    ['further', 'fails', LOCK_TIMEOUT, 1],
  ])('unlocks %s once, and before the next attempt, if it %s after the lease', async (key, _, reply, releases) => {
    await attempt('further');
    await store.renew(key === 'k' ? 'further' : 'k', 'a', 10 * TTL_MS);
    const answer = server.delay('lock_release_marking');
    const released = release(key).catch(() => false);
    await server.runtime.advance(2 * TTL_MS);
    const countReleases = (): number => server.received('lock_release').length;
    let releasesBeforeAttempt: number | undefined;
    server.once('lock_acquire', () => {
      releasesBeforeAttempt = countReleases();
      return [{ token: '8' }];
    });
    const next = isFree(key);
    answer(reply);
    await released;
    expect(await next).toBe(true);
    await server.settle();
    expect([releasesBeforeAttempt, countReleases()]).toEqual([releases, releases]);
    expect(await store.renew(key, 'b', TTL_MS)).toBe(true);
  });
});
