import { beforeEach, describe, expect, it } from '@jest/globals';
import { hash } from 'node:crypto';
import type { Timestamp } from '../../../../../lib/common/deadline.js';
import { HAND_OFF_MS } from '../../../../../lib/stores/redis/node/lua.js';
import { HandOffs } from '../../../../../lib/stores/redis/pubsub/hand-offs.js';
import type { Subscriptions, MessageListener } from '../../../../../lib/stores/redis/pubsub/subscriptions.js';

const TTL_MS = 30_000;
const CHANNEL = 'app:lock:turn:p';
const sentAt: Timestamp = { monotonic: 1000, wall: 1_800_000_000_000 };
const TOKEN = sentAt.wall * 1000;
const later = (ms: number): Timestamp => ({ monotonic: sentAt.monotonic + ms, wall: sentAt.wall + ms });

describe('HandOffs', () => {
  let opened: Map<string, MessageListener>;
  let live: Set<string>;
  let handOffs: HandOffs;
  let woken: string[];
  const wakes = (name: string) => ({ wake: () => void woken.push(name) });
  let secrets: Map<string, string | undefined>;
  const publish = (message?: string): void => opened.get(CHANNEL)!(message);
  const expects = (name: string, ttlMs = TTL_MS, after?: string): string | undefined => {
    const entry = { ...wakes(name), ...(after === undefined ? {} : { previousOwner: `p/${after}` }) };
    const secret = handOffs.expect('key', `p/${name}`, sentAt, ttlMs, entry);
    secrets.set(name, secret);
    return secret;
  };
  /** Returns the message of the lock scripts. */
  const message = (name: string, token: number | string = TOKEN, secret = secrets.get(name)): string => {
    const signedPart = `p/${name} ${token} `;
    return signedPart + hash('sha1', signedPart + secret);
  };

  const announcement = (name: string, token: number | string = TOKEN): string =>
    hash('sha1', `${secrets.get(name)} p/${name} ${token} `);
  const handOver = (name: string, token?: number | string): void => {
    publish(announcement(name, token));
    publish(message(name, token));
  };

  beforeEach(() => {
    opened = new Map();
    live = new Set();
    woken = [];
    secrets = new Map();
    handOffs = new HandOffs({
      prefix: 'app:',
      subscribe: (channel: string, listener: MessageListener) => void opened.set(channel, listener),
      hasSubscription: (channel: string) => opened.has(channel),
      isConfirmed: (channel: string) => live.has(channel),
    } as unknown as Subscriptions);
    handOffs.listen('p/first', () => undefined);
    live.add(CHANNEL);
  });

  it('subscribes once to one channel for each process, with the prefix of the keys', () => {
    expect([...opened.keys()]).toEqual([CHANNEL]);
    const listener = opened.get(CHANNEL);
    handOffs.listen('p/second', () => undefined);
    expect(opened.get(CHANNEL)).toBe(listener);
    handOffs.listen('q/first', () => undefined);
    expect([...opened.keys()]).toEqual([CHANNEL, 'app:lock:turn:q']);
  });

  it('returns a secret only while the subscription works', () => {
    live.clear();
    expect(expects('a')).toBeUndefined();
    live.add(CHANNEL);
    expect(expects('a')).toEqual(expect.any(String));
    expect(handOffs.expect('key', 'q/a', sentAt, TTL_MS, wakes('a'))).toBeUndefined();
  });

  it('wakes only the attempt that gets the key, which can take the hand-off once', () => {
    for (const name of ['a', 'b']) expects(name);
    handOver('b');
    expect(woken).toEqual(['b']);
    expect(handOffs.takeHandOff('p/a', later(1))).toBeUndefined();
    expect(handOffs.takeHandOff('p/b', later(1))).toEqual({ fencingToken: TOKEN, sentAt, leaseMs: HAND_OFF_MS });
    expect(handOffs.takeHandOff('p/b', later(1))).toBeUndefined();
  });

  it('returns no hand-off when more than a third of the lease may be over, counted from before the attempt was sent', () => {
    // After a pause, or a long time in the queue, the process can't know how much of the lease is left.
    for (const [ms, isTaken] of [
      [HAND_OFF_MS / 3 - 100, true],
      [HAND_OFF_MS / 3, false],
      [HAND_OFF_MS * 10, false],
    ] as const) {
      expects('a');
      handOver('a');
      expect(handOffs.takeHandOff('p/a', later(ms)) !== undefined).toBe(isTaken);
    }
    expects('a');
    handOver('a');
    // While a machine is suspended, only the wall clock advances.
    expect(handOffs.takeHandOff('p/a', { ...sentAt, wall: sentAt.wall + HAND_OFF_MS })).toBeUndefined();
  });

  it('returns a lease that is not longer than the ttl', () => {
    const ttlMs = HAND_OFF_MS / 10;
    for (const [ms, isTaken] of [
      [ttlMs / 3 - 20, true],
      [ttlMs / 3, false],
    ] as const) {
      expects('a', ttlMs);
      handOver('a');
      const handOff = { fencingToken: TOKEN, sentAt, leaseMs: ttlMs };
      expect(handOffs.takeHandOff('p/a', later(ms))).toEqual(isTaken ? handOff : undefined);
    }
  });

  it.each(['', '0', '9007199254740993', String(2 ** 53 - 1), String(TOKEN + 2 * 86_400_000_000)])(
    'wakes the attempt but returns no hand-off with the token "%s"',
    (token) => {
      expects('a');
      handOver('a', token);
      expect(woken).toEqual(['a']);
      expect(handOffs.takeHandOff('p/a', later(1))).toBeUndefined();
    },
  );

  it.each<[string, () => string[]]>([
    ['no announcement, as from an earlier release', () => []],
    ['the announcement of another token', () => [announcement('a', TOKEN + 1)]],
    ['the announcement of another attempt', () => [announcement('b')]],
    ['an announcement that is not the last message', () => [announcement('a'), announcement('b')]],
  ])('wakes the attempt but returns no hand-off after %s', (_name, before) => {
    for (const name of ['a', 'b']) expects(name);
    for (const each of [...before(), message('a')]) publish(each);
    expect(woken).toEqual(['a']);
    expect(handOffs.takeHandOff('p/a', later(1))).toBeUndefined();
  });

  it('returns no hand-off after an announcement alone', () => {
    expects('a');
    publish(announcement('a'));
    expect(handOffs.takeHandOff('p/a', later(1))).toBeUndefined();
  });

  it('ignores messages without a valid hash', () => {
    expects('a');
    expects('b');
    const forged = [
      `p/a ${TOKEN} key`,
      `p/a ${TOKEN} ${hash('sha1', `p/a ${TOKEN} `)}`,
      message('a', TOKEN, secrets.get('b')),
      // Messages that are derived from other messages.
      message('a').replace(String(TOKEN), String(TOKEN + 1)),
      message('b').replace('p/b', 'p/a'),
    ];
    for (const each of forged) publish(each);
    expect(woken).toEqual([]);
    expect(handOffs.takeHandOff('p/a', later(1))).toBeUndefined();
  });

  it('reports a hand-off as unwanted only if this process has abandoned the attempt', () => {
    const unwanted: string[] = [];
    handOffs.onUnwanted = (key, owner) => void unwanted.push(`${owner} of ${key}`);
    for (const name of ['waiting', 'abandoned', 'held', 'granted', 'left']) expects(name);
    handOffs.abandon('p/abandoned');
    handOver('held');
    expect(handOffs.takeHandOff('p/held', later(1))).toBeDefined();
    for (const name of ['granted', 'left']) handOffs.forget(`p/${name}`);
    woken = [];
    for (const name of ['waiting', 'abandoned', 'held', 'granted', 'left', 'never']) publish(message(name));
    for (const noise of ['', ' ', 'p/held', 'p/abandoned 7', `p/abandoned ${TOKEN} key`]) publish(noise);
    expect(unwanted).toEqual(['p/abandoned of key']);
    expect(woken).toEqual(['waiting']);
  });

  it('reports a hand-off to the previous attempt as unwanted until the server has answered the next one', () => {
    const unwanted: string[] = [];
    handOffs.onUnwanted = (_key, owner) => void unwanted.push(owner);
    expects('first');
    expects('second', TTL_MS, 'first');
    publish(message('first'));
    expect(unwanted).toEqual(['p/first']);
    handOffs.attemptAnswered('p/second');
    publish(message('first'));
    expect(unwanted).toHaveLength(1);
    expect(woken).toEqual([]);
  });

  it('wakes all attempts when the subscription starts to work, because messages may have been lost', () => {
    const stop = handOffs.listen('p/b', wakes('b').wake);
    expects('a');
    publish();
    expect(woken.sort()).toEqual(['a', 'b']);
    stop();
    handOffs.forget('p/a');
    publish();
    expect(woken).toHaveLength(2);
  });
});
