import { describe, expect, it } from '@jest/globals';
import { Cluster, Redis } from 'ioredis';
import {
  connect,
  connectCluster,
  findSentinelRisk,
  followLogin,
  reconnectAfterFailover,
} from '../../../../../lib/stores/redis/node/connection.js';
import { ignoreFurtherSocketErrors } from '../../../../../lib/stores/redis/node/socket-errors.js';
import { fakeIoredis } from '../../../../support/clients/fake-ioredis.js';
import { freePort } from '../../../../support/servers/free-port.js';

describe('A connection that the lock module opens', () => {
  it('has a listener for errors from the start', async () => {
    const { client } = await connect({ host: '127.0.0.1', port: await freePort(), retryStrategy: () => null }, 0);
    expect((client as unknown as NodeJS.EventEmitter).listenerCount('error')).toBe(1);
    await new Promise((resolve) => client.on('end', resolve));
  });

  it('reconnects at least every 0.3 s, also after a long outage', async () => {
    const { client } = await connect({ host: '127.0.0.1', port: await freePort() }, 0);
    client.disconnect();
    const { retryStrategy } = client.options as { retryStrategy: (attempt: number) => number };
    const delays = [1, 2, 3, 10, 1000].map(retryStrategy);
    expect(Math.max(...delays)).toBe(300);
    expect(delays[0]).toBe(0);
    // Connections that keep breaking are not replaced in a busy loop.
    expect([1, 1].map(retryStrategy)).toEqual([0, 100]);
  });

  it('follows a failover of its Sentinels immediately, unless the application disables it', async () => {
    for (const chosen of [{}, { failoverDetector: false }]) {
      const { client } = await connect({ host: '127.0.0.1', port: await freePort(), ...chosen }, 0);
      client.disconnect();
      expect(client.options).toMatchObject({ failoverDetector: true, ...chosen });
    }
  });

  it('has a name without the credentials of its URL', async () => {
    const { client, name, own } = await connect(`redis://user:secret@127.0.0.1:${await freePort()}/1`, 0);
    client.disconnect();
    expect(name).toMatch(/^127\.0\.0\.1:\d+$/);
    expect(own).toBe(true);
  });

  it('to a Cluster has the name of the first server, without credentials', async () => {
    const names: string[] = [];
    for (const start of [{ host: 'one', port: 1 }, 'redis://user:secret@two:2', 3, 'four']) {
      const client = new Cluster([start], { lazyConnect: true });
      names.push((await connect(client, 1)).name);
    }
    expect(names).toEqual(['cluster of one:1', 'cluster of two:2', 'node 2', 'node 2']);
  });

  it('to a Cluster ends no process by an error of the client, or of the socket to a server', async () => {
    const client = (await connectCluster([{ host: '127.0.0.1', port: await freePort() }], {})) as unknown as Cluster;
    client.disconnect();
    const server = fakeIoredis();
    client.emit('+node', server);
    await server.become('connect');
    for (const emitter of [client, server.stream]) expect(emitter.emit('error', new Error('write EPROTO'))).toBe(true);
  });

  it.each(['enableOfflineQueue', 'autoResendUnfulfilledCommands'])(
    'never uses %s, even if the application sets it',
    async (option) => {
      const { client } = await connect({ host: '127.0.0.1', port: await freePort(), [option]: true }, 0);
      client.disconnect();
      expect(client.options).toMatchObject({ [option]: false });
    },
  );
});

describe('A client behind Sentinels', () => {
  const options = { sentinels: [{ host: 'sentinel', port: 26379 }] };

  it('reconnects each time it ends after it was ready', async () => {
    const client = fakeIoredis({ options });
    reconnectAfterFailover(client);
    for (const event of ['ready', 'end', 'ready', 'end'] as const) await client.become(event);
    expect(client.connect).toHaveBeenCalledTimes(2);
  });

  it('stays closed when its own retry strategy gives up, or when it is closed', async () => {
    const givingUp = fakeIoredis({ options });
    reconnectAfterFailover(givingUp);
    for (const event of ['ready', 'end', 'end'] as const) await givingUp.become(event);
    expect(givingUp.connect).toHaveBeenCalledTimes(1);

    const closed = fakeIoredis({ options });
    reconnectAfterFailover(closed)();
    await closed.become('end');
    expect(closed.connect).not.toHaveBeenCalled();
  });

  it.each([
    [{ failoverDetector: true }, true],
    [{ sentinelCommandTimeout: 2000 }, true],
    [{ failoverDetector: true, sentinelCommandTimeout: 2000 }, false],
  ])('with the options %j causes a warning: %s', (given, warns) => {
    expect(findSentinelRisk({ options: { ...options, ...given } }) !== undefined).toBe(warns);
  });

  it('does not reconnect without Sentinels', async () => {
    const client = new Redis(await freePort(), '127.0.0.1', { retryStrategy: () => null });
    client.on('error', () => undefined);
    reconnectAfterFailover(client);
    await new Promise((resolve) => client.once('end', resolve));
    expect(client.status).toBe('end');
  });
});

it('The copy of a Cluster client follows a new password, except for a server with its own', () => {
  const redisOptions = { password: 'first' };
  const copy = fakeIoredis();
  followLogin(copy, fakeIoredis({ isCluster: true, options: { redisOptions } }));
  const servers = ['first', 'own'].map((password) => ({ options: { password } }));
  for (const server of servers) copy.emit('+node', server);
  redisOptions.password = 'second';
  expect(servers.map(({ options }) => options.password)).toEqual(['second', 'own']);
});

it.each(['connecting', 'connect'] as const)(
  'A further error of a socket ends no process after the event `%s`',
  async (event) => {
    const client = fakeIoredis();
    ignoreFurtherSocketErrors(client);
    await client.become(event);
    await new Promise((resolve) => setImmediate(resolve));
    expect(() => client.stream.emit('error', new Error('write EPROTO'))).not.toThrow();
  },
);
