import { describe, expect, it, jest } from '@jest/globals';
import { EventEmitter } from 'node:events';
import { CONNECTION_LOST } from '../../../../../lib/stores/redis/node/node-errors.js';
import { NodeRedisConnection, type SingleClient } from '../../../../../lib/stores/redis/node/node-redis-connection.js';
import { ManualRuntime } from '../../../../../lib/testing/manual-runtime.js';

/** Opens a connection whose clients of node-redis give `server.reply` to each command. */
async function open(reply: string | Error = '') {
  const runtime = new ManualRuntime();
  const server = { reply, refuses: false };
  const createClient = () =>
    Object.assign(new EventEmitter(), {
      connect: () => (server.refuses ? Promise.reject(new Error('ECONNREFUSED')) : Promise.resolve()),
      destroy: jest.fn(),
      sendCommand: () => (server.reply instanceof Error ? Promise.reject(server.reply) : Promise.resolve(server.reply)),
    });
  const clients: ReturnType<typeof createClient>[] = [];
  const original = { duplicate: () => clients[clients.push(createClient()) - 1] } as unknown as SingleClient;
  const connection = new NodeRedisConnection(() => original, {}, runtime.timers);
  await connection.connect();
  await runtime.advance(0);
  return { runtime, server, clients, connection };
}

describe('A connection with node-redis', () => {
  it('gets ready only when the server has loaded its data', async () => {
    const { runtime, server, connection } = await open('loading:1');
    expect(connection.status).toBe('connecting');
    server.reply = 'loading:0';
    await runtime.advance(1000);
    expect(connection.status).toBe('ready');
  });

  it.each([
    ['NOAUTH Authentication required.', 'reconnecting'],
    ['NOPERM no INFO', 'ready'],
  ])('whose INFO fails with "%s" is %s', async (error, status) => {
    expect((await open(new Error(error))).connection.status).toBe(status);
  });

  it('leaves a primary that has become a replica, and refuses commands until it has a new client', async () => {
    const { runtime, server, clients, connection } = await open();
    clients[0]!.emit('connect');
    server.reply = new Error('READONLY replica');
    await expect(connection.eval('return 0', 0)).rejects.toBe(server.reply);
    expect(clients[0]!.destroy).toHaveBeenCalled();
    server.reply = '';
    await expect(connection.eval('return 0', 0)).rejects.toThrow(CONNECTION_LOST.reason);
    await runtime.advance(1000);
    expect([clients.length, connection.status]).toEqual([2, 'ready']);
  });

  it('reports each refused attempt to connect, closes its client, and tries again', async () => {
    const { runtime, server, clients, connection } = await open();
    const errors: unknown[] = [];
    connection.on('error', (error) => errors.push(error));
    server.refuses = true;
    connection.disconnect(true);
    await runtime.advance(1000);
    const refused = clients.slice(1);
    expect(errors).toHaveLength(refused.length);
    for (const { destroy } of refused) expect(destroy).toHaveBeenCalled();
    server.refuses = false;
    await runtime.advance(1000);
    expect(connection.status).toBe('ready');
  });

  it('keeps its new client if the replaced one emits an error', async () => {
    const { runtime, clients, connection } = await open();
    connection.disconnect(true);
    await runtime.advance(1000);
    clients[0]!.emit('error', new Error('ECONNRESET'));
    await runtime.advance(1000);
    expect([clients.length, connection.status]).toEqual([2, 'ready']);
  });

  it.each([
    ['while it waits to reconnect', (connection: NodeRedisConnection) => connection.disconnect(true)],
    ['while it connects', (connection: NodeRedisConnection) => void connection.connect()],
  ])('stays closed if it is closed %s', async (_, begin) => {
    const { runtime, connection } = await open();
    begin(connection);
    connection.disconnect();
    connection.disconnect(true);
    await runtime.advance(1000);
    expect([connection.status, runtime.pendingTimers]).toEqual(['end', 0]);
  });

  it('announces an open socket, so that a server that never answers is noticed', async () => {
    const { clients, connection } = await open('loading:1');
    const onConnect = jest.fn();
    connection.on('connect', onConnect);
    clients[0]!.emit('connect');
    expect(onConnect).toHaveBeenCalledTimes(1);
  });

  it('quits only after a reply of the server, so that no release is cut off', async () => {
    const { runtime, clients, connection } = await open();
    await connection.quit();
    clients[0]!.sendCommand = () => new Promise(() => undefined);
    const onQuit = jest.fn();
    void connection.quit().then(onQuit);
    await runtime.advance(0);
    expect(onQuit).not.toHaveBeenCalled();
  });

  it('closes a client that connects after the end', async () => {
    const { clients, connection } = await open();
    connection.disconnect();
    clients[0]!.emit('connect');
    expect(clients[0]!.destroy).toHaveBeenCalledTimes(1);
  });
});
