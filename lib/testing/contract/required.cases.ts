import { strict as assert } from 'node:assert';
import { validityMs } from '../../common/deadline.js';
import { LONGEST_KEY_BYTES } from '../../common/lock-key.js';
import { LONG_MS, type ContractCases } from './contract-context.js';

const GRANTS = 20;
const ATTEMPTS = 100;
const COMPETITORS = 5;
/** Outlasts a lease of 2 s when it starts late, and keeps its test below the 5 s that test runners allow by default. */
const WHOLE_TTL_MS = 1750;

/** Keys that a store confuses if it trims, folds, escapes or pads them, shortens their hashes, or matches patterns. */
const LOOKALIKES = [
  ...['a', 'A', 'á', 'a\u0301', 'ａ', 'а'], // plain, capital, composed, decomposed, full-width, Cyrillic
  ...['ß', 'ss', 'SS', 'İ', 'i', 'ı'],
  ...[' ', '  ', ' a', 'a ', 'a\n', '\na', 'a\tb', 'a b', 'a\r\nb', 'a\nb', '\u00a0', '\u200b', 'a\u0000b', 'a\u0000c'],
  ...['{', '}', '{}', '{a}', '{a}b', 'b{a}', '{a', 'a}', '{{a}}', '%7Ba%7D', '%7ba%7d'],
  ...['%', '%%', '%25', '%2525', 'a%b', '%s', '%20', '+'],
  ...[':', '::', 'a:b', 'a::b', 'a:', ':a', 'a/b', 'a\\b', 'a.b', 'a,b', 'a;b', 'a|b', '#a', '"a"', "'a'", "a'--"],
  ...['*', '?', 'a*', 'a?', '[a]', '[ab]', 'a_', '^a', '$a'],
  ...['a:fence', '{a}:fence', 'lock:{a}', 'lock:a', 'lock:{a}:fence', 'lock:{a}:free', 'lock:marker'],
  ...['0', '00', '-0', '1', '01', '1.0', '1e0', 'null', 'undefined', 'true', '__proto__', 'constructor', 'toString'],
  ...['😀', '😁', '日本語', 'ключ', 'مفتاح', '\u{1F468}\u200D\u{1F469}', '\u{1F468}\u{1F469}'],
];

/** What every store must do. */
export const requiredCases: ContractCases = {
  'grants a free key to one owner, and refuses it to others while it is held': async (context) => {
    await context.expectGranted();
    await context.expectRefused();
    await context.expectRefused();
  },
  'grants a key to exactly one of a hundred concurrent attempts': async (context) => {
    const attempts = Array.from({ length: ATTEMPTS }, () =>
      context.store.acquire(context.key, context.newOwner(), LONG_MS),
    );
    const granted = (await Promise.all(attempts)).filter(({ acquired }) => acquired);
    assert.equal(granted.length, 1);
    await context.expectRefused();
  },
  'refuses a key to its present owner, which keeps it': async (context) => {
    const { owner } = await context.expectGranted();
    await context.expectRefused(context.key, owner);
    await context.expectRefused();
    assert.equal(await context.store.renew(context.key, owner, LONG_MS), true, 'renew must return true');
  },
  'frees a key when its owner releases it, and returns true only once': async (context) => {
    const { owner } = await context.expectGranted();
    assert.equal(await context.store.release(context.key, owner), true, 'release must return true');
    assert.equal(await context.store.release(context.key, owner), false, 'release must return false');
    await context.expectFree();
  },
  'refuses a release by another owner': async (context) => {
    const { owner } = await context.expectGranted();
    const stranger = context.newOwner();
    assert.equal(await context.store.release(context.key, stranger), false, 'release must return false');
    assert.equal(await context.store.release(context.key, stranger, LONG_MS), false, 'release must return false');
    await context.expectRefused();
    assert.equal(await context.store.release(context.key, owner), true, 'release must return true');
  },
  'refuses a renewal by another owner': async (context) => {
    const { owner } = await context.expectGranted();
    assert.equal(await context.store.renew(context.key, context.newOwner(), LONG_MS), false, 'renew must return false');
    assert.equal(await context.store.renew(context.key, owner, LONG_MS), true, 'renew must return true');
    await context.expectRefused();
  },
  'creates no lock when a free key is renewed or released': async (context) => {
    const stranger = context.newOwner();
    assert.equal(await context.store.renew(context.key, stranger, LONG_MS), false, 'renew must return false');
    assert.equal(await context.store.release(context.key, stranger), false, 'release must return false');
    assert.equal(await context.store.release(context.key, stranger, LONG_MS), false, 'release must return false');
    await context.expectFree();
  },
  'does not re-create a released lock': async (context) => {
    const { owner } = await context.expectGranted();
    await context.store.release(context.key, owner);
    assert.equal(await context.store.renew(context.key, owner, LONG_MS), false, 'renew must return false');
    const next = await context.expectGranted();
    assert.equal(await context.store.renew(context.key, owner, LONG_MS), false, 'renew must return false');
    assert.equal(await context.store.release(context.key, owner), false, 'release must return false');
    assert.equal(await context.store.renew(context.key, next.owner, LONG_MS), true, 'renew must return true');
  },
  'returns a valid retryAfterMs, or none, when it refuses a key': async (context) => {
    await context.expectGranted();
    const { retryAfterMs } = await context.expectRefused();
    if (retryAfterMs === undefined) return;
    assert(retryAfterMs > 0 && retryAfterMs <= LONG_MS, `retryAfterMs is ${retryAfterMs}, the ttl ${LONG_MS}`);
  },
  'frees a key after its ttl': async (context) => {
    await context.acquireExpired();
    await context.acquireWhenFree();
    await context.expectRefused();
  },
  'keeps a key taken for its whole ttl, also if it is granted late in the life of an earlier lock': async (context) => {
    const { store, key } = context;
    const lateMs = WHOLE_TTL_MS * 0.8;
    // A store may reject a short ttl, and `elapse` may let more time pass than the ttl. Neither shows a fault.
    const acquire = (owner: string) => store.acquire(key, owner, WHOLE_TTL_MS).catch(() => undefined);
    const earlier = context.newOwner();
    if (!(await acquire(earlier))?.acquired) return;
    await context.elapse(lateMs);
    if (!(await store.release(key, earlier))) return;

    const requestedAt = performance.now();
    if (!(await acquire(context.newOwner()))?.acquired) return;
    await context.elapse(lateMs);
    const { acquired } = await store.acquire(key, context.newOwner(), LONG_MS);
    const isOverdue = performance.now() - requestedAt >= validityMs(WHOLE_TTL_MS);
    assert(!acquired || isOverdue, `a lock with a ttl of ${WHOLE_TTL_MS} ms was granted again after ${lateMs} ms`);
  },
  'refuses renewals and releases by an expired owner once the key has a new one': async (context) => {
    const { owner } = await context.acquireExpired();
    const next = await context.acquireWhenFree();
    assert.equal(await context.store.renew(context.key, owner, LONG_MS), false, 'renew must return false');
    assert.equal(await context.store.release(context.key, owner), false, 'release must return false');
    assert.equal(await context.store.release(context.key, owner, LONG_MS), false, 'release must return false');
    await context.expectRefused();
    assert.equal(await context.store.renew(context.key, next.owner, LONG_MS), true, 'renew must return true');
    assert.equal(await context.store.release(context.key, next.owner), true, 'release must return true');
    await context.expectFree();
  },
  'does not re-create an expired lock': async (context) => {
    const { owner } = await context.acquireExpired();
    assert.equal(await context.store.renew(context.key, owner, LONG_MS), false, 'renew must return false');
    assert.equal(await context.store.release(context.key, owner), false, 'release must return false');
    await context.expectFree();
  },
  'keeps a renewed key taken for its new ttl': async (context) => {
    await context.withShortLease('an owner could not renew a key that it held', async (leaseMs, key) => {
      const { owner } = await context.expectGranted(key, context.newOwner(), leaseMs);
      if (!(await context.store.renew(key, owner, LONG_MS))) return false;
      await context.elapse(leaseMs * 1.2);
      await context.expectRefused(key);
      assert.equal(await context.store.release(key, owner), true, 'release must return true');
      return true;
    });
  },
  'replaces the remaining time of a renewed lock, also by a shorter one': async (context) => {
    await context.withShortLease('a renewal was refused', async (leaseMs, key) => {
      const { owner } = await context.expectGranted(key);
      assert.equal(await context.store.renew(key, owner, leaseMs), true, 'renew must return true');
      await context.acquireWhenFree(key);
      return true;
    });
  },
  'keeps a released key taken for keepForMs, and refuses its renewal and release': async (context) => {
    const { owner } = await context.expectGranted();
    assert.equal(await context.store.release(context.key, owner, LONG_MS), true, 'release must return true');
    const { retryAfterMs = LONG_MS } = await context.expectRefused();
    assert(retryAfterMs > 0 && retryAfterMs <= LONG_MS, `retryAfterMs is ${retryAfterMs}, keepForMs ${LONG_MS}`);
    for (const someone of [owner, context.newOwner()]) {
      assert.equal(await context.store.renew(context.key, someone, LONG_MS), false, 'renew must return false');
      assert.equal(await context.store.release(context.key, someone), false, 'release must return false');
    }
    await context.expectRefused();
  },
  'frees a released key after keepForMs': async (context) => {
    await context.withShortLease('keepForMs did not keep the key taken', async (leaseMs, key) => {
      const { owner } = await context.expectGranted(key);
      assert.equal(await context.store.release(key, owner, leaseMs), true, 'release must return true');
      const next = await context.store.acquire(key, context.newOwner(), LONG_MS);
      if (next.acquired) return false;
      await context.acquireWhenFree(key);
      return true;
    });
  },
  'returns positive safe integers as tokens, higher with each grant': async (context) => {
    let last = 0;
    for (let grant = 0; grant < GRANTS; grant++) {
      const { owner, token } = await context.expectGranted();
      assert(Number.isSafeInteger(token) && token > last, `token ${token} came after ${last}`);
      last = token;
      await context.store.release(context.key, owner);
    }
  },
  'returns a higher token after a lock has expired': async (context) => {
    const first = await context.acquireExpired();
    const second = await context.acquireWhenFree();
    assert(second.token > first.token, `token ${second.token} came after ${first.token}`);
  },
  'returns a higher token after keepForMs': async (context) => {
    await context.withShortLease('a release was refused', async (leaseMs, key) => {
      const first = await context.expectGranted(key);
      assert.equal(await context.store.release(key, first.owner, leaseMs), true, 'release must return true');
      const second = await context.acquireWhenFree(key);
      assert(second.token > first.token, `token ${second.token} came after ${first.token}`);
      return true;
    });
  },
  'returns rising tokens to competing owners': async (context) => {
    let last = 0;
    for (let round = 0; round < GRANTS; round++) {
      const owners = Array.from({ length: COMPETITORS }, () => context.newOwner());
      const results = await Promise.all(owners.map((owner) => context.store.acquire(context.key, owner, LONG_MS)));
      for (const [index, result] of results.entries()) {
        if (!result.acquired) continue;
        assert(result.fencingToken > last, `token ${result.fencingToken} came after ${last}`);
        last = result.fencingToken;
        assert.equal(await context.store.release(context.key, owners[index]!), true, 'release must return true');
      }
    }
    assert(last > 0, 'no owner was ever granted the key');
  },
  'distinguishes keys that differ in any character': async (context) => {
    const suffixes = [...LOOKALIKES, ...longest(`${context.key}/`)];
    const keys = suffixes.map((suffix) => `${context.key}/${suffix}`);
    const grants = [];
    for (const key of keys) grants.push(await context.expectGranted(key));
    for (const key of keys) await context.expectRefused(key);
    const released = keys.filter((_, index) => index % 2 === 0);
    for (const [index, key] of keys.entries()) {
      if (!released.includes(key)) continue;
      assert.equal(await context.store.release(key, grants[index]!.owner), true, `release of ${JSON.stringify(key)}`);
    }
    for (const key of keys) await (released.includes(key) ? context.expectFree(key) : context.expectRefused(key));
  },
  'accepts short keys with special characters': async (context) => {
    for (const key of LOOKALIKES) {
      // An earlier run may have left the key taken. Then the attempt is refused, and so is the release.
      const owner = context.newOwner();
      const { acquired } = await context.store.acquire(key, owner, LONG_MS);
      assert.equal(await context.store.release(key, owner), acquired, `release of ${JSON.stringify(key)}`);
    }
  },
  'lets one owner hold several keys independently': async (context) => {
    const owner = context.newOwner();
    const other = `${context.key}/other`;
    await context.expectGranted(context.key, owner);
    await context.expectGranted(other, owner);
    assert.equal(await context.store.release(context.key, owner), true, 'release must return true');
    await context.expectRefused(other);
    assert.equal(await context.store.renew(other, owner, LONG_MS), true, 'renew must return true');
    assert.equal(await context.store.renew(context.key, owner, LONG_MS), false, 'renew must return false');
    await context.expectFree();
  },
};

/** Returns keys of the longest length: two that differ only in the last character, and two of wide characters. */
function longest(prefix: string): string[] {
  const left = LONGEST_KEY_BYTES - Buffer.byteLength(prefix);
  const wide = '字'.repeat(Math.floor(left / 3) - 1);
  return [`${'x'.repeat(left - 1)}y`, `${'x'.repeat(left - 1)}z`, `${wide}字`, `${wide}学`];
}
