import { describe, expect, it, jest } from '@jest/globals';
import { EventEmitter } from 'node:events';
import { CONNECTION_LOST } from '../../../../../lib/stores/redis/node/node-errors.js';
import { NodeRedisConnection, type SingleClient } from '../../../../../lib/stores/redis/node/node-redis-connection.js';
import { ManualRuntime } from '../../../../../lib/testing/manual-runtime.js';

/** Opens a connection whose clients of node-redis give `server.reply` to each command. */
async function open(reply: string | Error = '') {
  const runtime = new ManualRuntime();
  const server = { reply };
  const createClient = () =>
    Object.assign(new EventEmitter(), {
      connect: async () => undefined,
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
    await expect(connection.eval('return 0', 0)).rejects.toThrow(CONNECTION_LOST);
    await runtime.advance(1000);
    expect([clients.length, connection.status]).toEqual([2, 'ready']);
  });

  it('closes a client that connects after the end', async () => {
    const { clients, connection } = await open();
    connection.disconnect();
    clients[0]!.emit('connect');
    expect(clients[0]!.destroy).toHaveBeenCalledTimes(1);
  });
});
