import { beforeEach, describe, expect, it } from '@jest/globals';
import { hash } from 'node:crypto';
import { HandOffs } from '../../../../../lib/stores/redis/pubsub/hand-offs.js';
import type { Subscriptions, MessageListener } from '../../../../../lib/stores/redis/pubsub/subscriptions.js';

const CHANNEL = 'app:lock:turn:p';

describe('HandOffs', () => {
  let opened: Map<string, MessageListener>;
  let live: Set<string>;
  let handOffs: HandOffs;
  let woken: string[];
  const wakes = (name: string) => ({ wake: () => void woken.push(name) });
  let secrets: Map<string, string | undefined>;
  const publish = (message?: string): void => opened.get(CHANNEL)!(message);
  const expects = (name: string, after?: string): string | undefined => {
    const entry = { ...wakes(name), ...(after === undefined ? {} : { previousOwner: `p/${after}` }) };
    const secret = handOffs.expect('key', `p/${name}`, entry);
    secrets.set(name, secret);
    return secret;
  };
  /** Returns the message of the lock scripts. */
  const message = (name: string, secret = secrets.get(name)): string => {
    const signedPart = `p/${name}  `;
    return signedPart + hash('sha1', signedPart + secret);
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
    expect(handOffs.expect('key', 'q/a', wakes('a'))).toBeUndefined();
  });

  it('wakes only the attempt that gets the key', () => {
    for (const name of ['a', 'b']) expects(name);
    publish(message('b'));
    expect(woken).toEqual(['b']);
  });

  it('ignores messages without a valid hash', () => {
    expects('a');
    expects('b');
    const forged = [
      'p/a  key',
      `p/a  ${hash('sha1', 'p/a  ')}`,
      message('a', secrets.get('b')),
      message('b').replace('p/b', 'p/a'),
    ];
    for (const each of forged) publish(each);
    expect(woken).toEqual([]);
  });

  it('forgets the oldest abandoned attempt first', () => {
    const unwanted: string[] = [];
    handOffs.onUnwanted = (_key, owner) => void unwanted.push(owner);
    for (let index = 0; index <= 4096; index++) {
      expects(String(index));
      handOffs.abandon(`p/${index}`);
    }
    for (const name of ['0', '1', '4096']) publish(message(name));
    expect(unwanted).toEqual(['p/1', 'p/4096']);
  });

  it('reports a hand-off as unwanted only if this process has abandoned the attempt', () => {
    const unwanted: string[] = [];
    handOffs.onUnwanted = (key, owner) => void unwanted.push(`${owner} of ${key}`);
    for (const name of ['waiting', 'abandoned', 'granted', 'left']) expects(name);
    handOffs.abandon('p/abandoned');
    for (const name of ['granted', 'left']) handOffs.forget(`p/${name}`);
    for (const name of ['waiting', 'abandoned', 'granted', 'left', 'never']) publish(message(name));
    for (const noise of ['', ' ', 'p/granted', 'p/abandoned 7', 'p/abandoned  key']) publish(noise);
    expect(unwanted).toEqual(['p/abandoned of key']);
    expect(woken).toEqual(['waiting']);
  });

  it.each([
    [['message', 'answer', 'abandon'], []],
    [['answer', 'message', 'abandon'], []],
    [['abandon'], []],
    [['message', 'abandon'], ['p/first']],
    [['abandon', 'message'], ['p/first']],
  ] as const)(
    'reports a hand-off to the previous attempt as unwanted only if the next one fails: %j',
    (order, expected) => {
      const unwanted: string[] = [];
      handOffs.onUnwanted = (_key, owner) => void unwanted.push(owner);
      expects('first');
      expects('second', 'first');
      const steps = {
        message: () => publish(message('first')),
        answer: () => handOffs.attemptAnswered('p/second'),
        abandon: () => handOffs.abandon('p/second'),
      };
      for (const step of order) steps[step]();
      expect(unwanted).toEqual(expected);
      expect(woken).toEqual([]);
    },
  );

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
