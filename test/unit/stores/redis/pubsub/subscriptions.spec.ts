import { beforeEach, describe, expect, it, jest } from '@jest/globals';
import { systemRuntime } from '../../../../../lib/common/runtime.js';
import { ReleaseNotifications } from '../../../../../lib/stores/redis/pubsub/release-notifications.js';
import { Subscriptions } from '../../../../../lib/stores/redis/pubsub/subscriptions.js';
import { ManualRuntime } from '../../../../../lib/testing/manual-runtime.js';
import { fakeIoredis, FakeIoredis } from '../../../../support/clients/fake-ioredis.js';

/** A fake connection for subscriptions. */
class Subscriber extends FakeIoredis {
  override status = 'connecting';
  readonly commands: string[] = [];
  refuses = false;
  /** The reply to SUBSCRIBE: the number of subscriptions. */
  reply: unknown = 1;

  async subscribe(channel: string): Promise<unknown> {
    this.commands.push(channel);
    if (this.refuses) throw new Error('NOPERM');
    return this.reply;
  }

  async unsubscribe(channel: string): Promise<void> {
    this.commands.push(`not ${channel}`);
  }
}

const settled = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

describe('Subscriptions', () => {
  let connections: Subscriber[];
  let subscriptions: Subscriptions;
  let messages: (string | undefined)[];
  const listener = (message: string | undefined): void => void messages.push(message);

  beforeEach(() => {
    connections = [];
    messages = [];
    const duplicate = (): Subscriber => connections[connections.push(new Subscriber()) - 1]!;
    subscriptions = new Subscriptions(fakeIoredis({ duplicate }), systemRuntime.timers);
  });

  async function opened(): Promise<Subscriber> {
    subscriptions.subscribe('c', listener);
    const [subscriber] = connections;
    await subscriber!.become('ready');
    await settled();
    return subscriber!;
  }

  it('are confirmed by the server, and then notify the listener', async () => {
    subscriptions.subscribe('c', listener);
    const [subscriber] = connections;
    expect(subscriber!.commands).toEqual([]);
    expect(subscriptions.hasSubscription('c')).toBe(true);
    expect(subscriptions.isConfirmed('c')).toBe(false);
    await subscriber!.become('ready');
    await settled();
    expect(subscriptions.isConfirmed('c')).toBe(true);
    subscriber!.emit('message', 'c', 'something');
    expect(messages).toEqual([undefined, 'something']);
    subscriptions.subscribe('d', () => undefined);
    expect(connections).toHaveLength(1);
    expect(subscriber!.commands).toEqual(['c', 'd']);
  });

  it('are not confirmed from the end of the connection until the server confirms them again', async () => {
    const subscriber = await opened();
    await subscriber.loseConnection();
    expect(subscriptions.isConfirmed('c')).toBe(false);
    expect(subscriptions.hasSubscription('c')).toBe(true);
    let confirm!: (count: number) => void;
    subscriber.reply = new Promise((resolve) => (confirm = resolve));
    await subscriber.become('ready');
    expect(subscriptions.isConfirmed('c')).toBe(false);
    confirm(1);
    await settled();
    expect(subscriptions.isConfirmed('c')).toBe(true);
    expect(messages).toEqual([undefined, undefined]);
  });

  it.each([[0], [undefined], ['OK']])('are not confirmed by the reply %s', async (reply) => {
    subscriptions.subscribe('c', listener);
    connections[0]!.reply = reply;
    await connections[0]!.become('ready');
    await settled();
    expect(subscriptions.isConfirmed('c')).toBe(false);
    expect(messages).toEqual([]);
  });

  it('without permission are never confirmed', async () => {
    subscriptions.subscribe('c', listener);
    connections[0]!.refuses = true;
    await connections[0]!.become('ready');
    await settled();
    expect(subscriptions.isConfirmed('c')).toBe(false);
    expect(messages).toEqual([]);
  });

  it('that were ended before the server confirmed them stay ended', async () => {
    const subscriber = await opened();
    subscriptions.subscribe('d', listener);
    subscriptions.unsubscribe(['d']);
    await settled();
    expect(subscriptions.isConfirmed('d')).toBe(false);
    expect(messages).toEqual([undefined]);
    expect(subscriber.commands).toEqual(['c', 'd', 'not d']);
  });

  it('are no longer confirmed after they were ended', async () => {
    await opened();
    subscriptions.unsubscribe(['c']);
    expect(subscriptions.isConfirmed('c')).toBe(false);
  });

  it('stay if none is to be ended, because UNSUBSCRIBE without a channel ends all', async () => {
    const subscriber = await opened();
    subscriptions.unsubscribe([]);
    expect(subscriber.commands).toEqual(['c']);
  });

  it('open no connection after `close`', async () => {
    subscriptions.close();
    subscriptions.subscribe('c', listener);
    expect(connections).toEqual([]);
    expect(subscriptions.isConfirmed('c')).toBe(false);
  });
});

describe('The connection for subscriptions', () => {
  function setUp(isCluster: boolean, options: object = {}) {
    const subscriber = Object.assign(new Subscriber(), {
      isCluster,
      options: { ...options },
      refreshSlotsCache: jest.fn(),
    });
    const duplicate = (): Subscriber => subscriber;
    const client = fakeIoredis({ isCluster, options, duplicate });
    const onDenied = jest.fn();
    const subscriptions = new Subscriptions(client, systemRuntime.timers, onDenied);
    subscriptions.subscribe('c', () => undefined);
    return { subscriber, client, onDenied, subscriptions };
  }

  it('follows the client of a Cluster away from a server, until it is closed', () => {
    const { subscriber, client, subscriptions } = setUp(true);
    client.emit('-node');
    expect(subscriber.refreshSlotsCache).toHaveBeenCalledTimes(1);
    subscriptions.close();
    expect(client.listenerCount('-node')).toBe(0);
  });

  it.each([
    ['is opened again with the connection of a single client, which may have a new primary', false, [[true]]],
    ['stays when the client of a Cluster connects again', true, []],
  ])('%s', async (_, isCluster, disconnects) => {
    const { subscriber, subscriptions } = setUp(isCluster);
    await subscriber.become('ready');
    await settled();
    subscriptions.followClient();
    expect(subscriber.disconnect.mock.calls).toEqual(disconnects);
    expect(subscriptions.isConfirmed('c')).toBe(isCluster);
  });

  it('behind Sentinels is opened again after a failover, but not after it is closed', async () => {
    const { subscriber, subscriptions } = setUp(false, { sentinels: [] });
    await subscriber.become('end');
    expect(subscriber.connect).toHaveBeenCalledTimes(1);
    await subscriber.become('ready');
    subscriptions.close();
    await subscriber.become('end');
    expect(subscriber.connect).toHaveBeenCalledTimes(1);
  });

  it('logs in with the present password of the client', () => {
    const options = { password: 'expired' };
    const { subscriber } = setUp(false, options);
    options.password = 'present';
    expect(subscriber.options).toEqual({ password: 'present' });
  });

  it('does not end the process with a further error of its socket', async () => {
    const { subscriber, subscriptions } = setUp(false);
    await subscriber.become('connect');
    subscriptions.close();
    expect(() => subscriber.stream.emit('error', new Error('write EPROTO'))).not.toThrow();
  });

  it('leaves no timer behind if it is closed while its server hangs', async () => {
    const runtime = new ManualRuntime();
    const subscriber = new Subscriber();
    const subscriptions = new Subscriptions(fakeIoredis({ duplicate: () => subscriber }), runtime.timers);
    subscriptions.subscribe('c', () => undefined);
    await subscriber.become('connect');
    expect(runtime.pendingTimers).toBeGreaterThan(0);
    subscriptions.close();
    expect(subscriber.disconnect).toHaveBeenCalled();
    expect(runtime.pendingTimers).toBe(0);
  });

  it.each([
    ['WRONGPASS invalid', 'ready', 1],
    ['WRONGPASS invalid', 'reconnecting', 0],
    ['read ECONNRESET', 'ready', 0],
  ])('reports "%s" while the client is %s: %i times', (error, status, reports) => {
    const { subscriber, client, onDenied } = setUp(false);
    client.status = status;
    subscriber.emit('error', new Error(error));
    expect(onDenied).toHaveBeenCalledTimes(reports);
  });
});

describe('The notifications about releases', () => {
  /** The key `a` has a subscription, and its only listener has just left. */
  async function setUp() {
    const runtime = new ManualRuntime();
    const subscriber = Object.assign(new Subscriber(), { status: 'ready' });
    const subscriptions = new Subscriptions(fakeIoredis({ duplicate: () => subscriber }), runtime.timers);
    const notifications = new ReleaseNotifications(subscriptions, runtime.timers);
    const stop = notifications.listen('a', () => undefined);
    await settled();
    stop();
    const release = (owner: string): void => void subscriber.emit('message', subscriber.commands[0], owner);
    return { runtime, notifications, release, listener: jest.fn() };
  }

  it('end for a key that nobody waits for, and begin again with the next caller', async () => {
    const { runtime, notifications, listener } = await setUp();
    for (let round = 0; round < 2; round++) {
      await runtime.advance(5000);
      expect(notifications.isSubscribed('a')).toBe(false);
      const stop = notifications.listen('a', listener);
      await runtime.advance(5000);
      expect(notifications.isSubscribed('a')).toBe(true);
      stop();
    }
  });

  it('reach each caller that waits for the key', async () => {
    const { runtime, notifications, release, listener } = await setUp();
    for (const caller of ['first', 'second']) notifications.listen('a', (owner) => listener(caller, owner));
    await runtime.advance(5000);
    release('x');
    expect(listener.mock.calls).toEqual([
      ['first', 'x'],
      ['second', 'x'],
    ]);
  });

  it('include a release during the attempt of a caller, but none before it', async () => {
    const { notifications, release, listener } = await setUp();
    release('before');
    notifications.isSubscribed('a');
    const stop = notifications.listen('a', listener);
    await settled();
    stop();
    release('during');
    notifications.listen('a', listener);
    await settled();
    expect(listener.mock.calls).toEqual([['during']]);
  });
});

describe('A connection that is closed at SUBSCRIBE', () => {
  function start() {
    const [runtime, connections, onDenied] = [new ManualRuntime(), [] as Subscriber[], jest.fn()];
    const duplicate = (): Subscriber => connections[connections.push(new Subscriber()) - 1]!;
    const subscriptions = new Subscriptions(fakeIoredis({ duplicate }), runtime.timers, onDenied);
    subscriptions.subscribe('c', () => undefined);
    async function close(reply: Promise<number> = new Promise(() => undefined)): Promise<void> {
      const subscriber = connections.at(-1)!;
      subscriber.reply = reply;
      await subscriber.become('ready');
      await settled();
      await subscriber.loseConnection();
    }
    return { runtime, connections, onDenied, subscriptions, close };
  }

  it('is reported at the third time, and then replaced after growing pauses, also if calls wait', async () => {
    const { runtime, connections, onDenied, subscriptions, close } = start();
    for (let count = 0; count < 2; count++) await close();
    expect(onDenied).not.toHaveBeenCalled();
    for (const [index, pauseMs] of [1000, 2000, 4000].entries()) {
      await close();
      subscriptions.subscribe(`key ${index}`, () => undefined);
      await runtime.advance(pauseMs - 1);
      expect(connections).toHaveLength(index + 1);
      await runtime.advance(1);
      expect(connections).toHaveLength(index + 2);
    }
    expect(onDenied).toHaveBeenCalledWith(expect.stringContaining('SUBSCRIBE'));
  });

  it('counts only if that happens in a row', async () => {
    const { onDenied, close } = start();
    for (let count = 0; count < 6; count++) await close(count % 3 === 2 ? Promise.resolve(1) : undefined);
    expect(onDenied).not.toHaveBeenCalled();
  });
});
