import { describe, expect, it, jest } from '@jest/globals';
import { EventEmitter } from 'node:events';
import { DEFAULTS } from '../../../../../lib/stores/redis/node/connection.js';
import { CONNECTION_LOST, NO_SERVER_FOR_SLOT } from '../../../../../lib/stores/redis/node/node-errors.js';
import { adaptNodeRedis } from '../../../../../lib/stores/redis/node/node-redis-client.js';
import { addressOf, serversOf, type NodeRedisClient } from '../../../../../lib/stores/redis/redis-client.js';
import { addressOfSlot } from '../../../../../lib/stores/redis/replicas/cluster-slots.js';
import { ManualRuntime } from '../../../../../lib/testing/manual-runtime.js';

const DISCOVERY_MS = 500;
const REFUSED = new Error('connection refused');

/** The state of the Cluster. Each slot has the port of its primary. */
class Servers {
  slots = [1, 2, 3];
  readonly down = new Set<number>();
  readonly silent = new Set<number>();
  readonly clients: ClusterClient[] = [];
  /** Connections to primaries open when it resolves. */
  handshake: Promise<void> | undefined;
}

class ServerClient {
  isReady = true;
  readonly options;

  constructor(
    private readonly servers: Servers,
    port: number,
  ) {
    this.options = { socket: { host: 'redis', port } };
  }

  sendCommand(): Promise<unknown> {
    return this.servers.silent.has(this.options.socket.port) ? new Promise(() => undefined) : Promise.resolve(0);
  }

  duplicate(): object {
    return Object.assign(new EventEmitter(), { connect: async () => undefined, sendCommand: async () => '' });
  }

  destroy(): void {
    this.isReady = false;
  }
}

/** Stands in for a client from `createCluster()`. Like that one, it reads the slots once, when it connects. */
class ClusterClient extends EventEmitter {
  masters: { host: string; port: number; client?: ServerClient }[] = [];
  slots: { master: unknown }[] = [];
  readonly destroy = jest.fn();
  readonly sendCommand = jest.fn(async (): Promise<unknown> => this.servers.clients.indexOf(this));

  constructor(
    private readonly servers: Servers,
    readonly _options: { rootNodes: { socket: { port: number } }[] },
  ) {
    super();
  }

  duplicate(options: ClusterClient['_options']): ClusterClient {
    const client = new ClusterClient(this.servers, options);
    this.servers.clients.push(client);
    return client;
  }

  async connect(): Promise<void> {
    const { slots, down } = this.servers;
    if (this._options.rootNodes.every(({ socket }) => down.has(socket.port))) throw REFUSED;
    this.masters = [...new Set(slots)].map((port) => ({ host: 'redis', port }));
    this.slots = slots.map((port) => ({ master: this.masters.find((master) => master.port === port) }));
  }

  async nodeClient(primary: ClusterClient['masters'][number]): Promise<void> {
    await this.servers.handshake;
    if (this.servers.down.has(primary.port)) throw REFUSED;
    primary.client = new ServerClient(this.servers, primary.port);
  }

  breakConnectionTo(port: number): void {
    this.masters.find((master) => master.port === port)!.client!.isReady = false;
    this.emit('node-error');
  }
}

/** The application has named only the first server. */
async function open(...downAtStart: number[]) {
  const runtime = new ManualRuntime();
  const servers = new Servers();
  for (const port of downAtStart) servers.down.add(port);
  const original = new ClusterClient(servers, { rootNodes: [{ socket: { port: 1 } }] });
  const { client } = adaptNodeRedis(original as unknown as NodeRedisClient, 0, runtime.timers);
  const events: unknown[] = [];
  for (const name of ['ready', 'close', '-node']) client.on(name, () => events.push(name));
  client.on('error', (error: unknown) => events.push(error));
  await client.connect!();
  await runtime.advance(0);
  return {
    runtime,
    servers,
    client,
    events,
    /** Returns the index of the client of node-redis that gets the commands. */
    clientInUse: () => client.eval('return 0', 0),
    connected: () => serversOf(client).map(addressOf),
    /** Ends these servers, and with them the connections of the first client. */
    stop: async (...ports: number[]) => {
      for (const port of ports) servers.down.add(port);
      for (const port of ports) servers.clients[0]!.breakConnectionTo(port);
      await runtime.advance(0);
    },
  };
}

describe('A Cluster with node-redis', () => {
  it('opens no further client while all primaries are connected', async () => {
    const { runtime, servers, events } = await open();
    servers.clients[0]!.emit('node-error');
    await runtime.advance(10 * DISCOVERY_MS);
    expect([servers.clients.length, ...events]).toEqual([1, 'ready']);
  });

  it('reports why it cannot connect, refuses commands, and gets ready when a server is back', async () => {
    const { runtime, servers, client, events, clientInUse } = await open(1);
    expect([client.status, ...events]).toEqual(['connecting', REFUSED]);
    await expect(clientInUse()).rejects.toThrow(CONNECTION_LOST.reason);
    servers.down.clear();
    await runtime.advance(DISCOVERY_MS);
    expect([client.status, await clientInUse()]).toEqual(['ready', 1]);
  });

  it('starts with the primaries that it reaches, and adds the other one when it is back', async () => {
    const { runtime, servers, client, connected } = await open(3);
    expect([client.status, ...connected()]).toEqual(['ready', 'redis:1', 'redis:2']);
    servers.down.clear();
    await runtime.advance(DISCOVERY_MS);
    expect(connected()).toEqual(['redis:1', 'redis:2', 'redis:3']);
    expect(runtime.pendingTimers).toBe(0);
  });

  it('gets ready if its connections take some time to open', async () => {
    const { runtime, servers, client, connected } = await open(1);
    servers.down.clear();
    servers.handshake = new Promise((resolve) => runtime.timers.start(resolve, DISCOVERY_MS + 100));
    await runtime.advance(DISCOVERY_MS + 100);
    expect([client.status, ...connected()]).toEqual(['ready', 'redis:1', 'redis:2', 'redis:3']);
  });

  it('keeps the other connections while a primary is down, and finds its successor without the named server', async () => {
    const { runtime, servers, client, events, clientInUse, stop } = await open();
    await stop(1);
    await runtime.advance(2 * DISCOVERY_MS);
    expect([await clientInUse(), ...events]).toEqual([0, 'ready', '-node']);
    expect(servers.clients.map(({ destroy }) => destroy.mock.calls.length)).toEqual([0, 1, 1, 1]);

    servers.slots = [4, 2, 3];
    await runtime.advance(DISCOVERY_MS);
    expect([await clientInUse(), addressOfSlot(client, 0)]).toEqual([4, 'redis:4']);
    expect(servers.clients[0]!.masters.map((master) => master.client!.isReady)).toEqual([false, false, false]);
  });

  it('counts as closed, once, when the last connection breaks', async () => {
    const { servers, client, events, stop } = await open();
    await stop(1, 2, 3);
    servers.clients[0]!.emit('node-error');
    expect([client.status, ...events]).toEqual(['connecting', 'ready', '-node', '-node', 'close', REFUSED]);
    expect(servers.clients).toHaveLength(2);
  });

  it('ignores the errors of a client that it has replaced', async () => {
    const { runtime, servers, client, events } = await open();
    client.disconnect(true);
    await runtime.advance(0);
    servers.clients[0]!.emit('node-error');
    expect([client.status, ...events]).toEqual(['ready', 'ready', 'ready']);
  });

  it('replaces a client only if slots have moved, or once after it has hung', async () => {
    const { runtime, servers, client, clientInUse } = await open();
    const afterRefresh = async (): Promise<unknown> => {
      client.refreshSlotsCache!();
      await runtime.advance(0);
      return clientInUse();
    };
    expect(await afterRefresh()).toBe(0);
    client.disconnect(true);
    expect(await afterRefresh()).toBe(2);
    expect(await afterRefresh()).toBe(2);
    servers.slots = [1, 1, 3];
    expect(await afterRefresh()).toBe(4);
  });

  it('keeps its client if slots have moved to a primary that it cannot reach', async () => {
    const { runtime, servers, client, clientInUse } = await open();
    servers.slots = [4, 2, 3];
    servers.down.add(4);
    client.refreshSlotsCache!();
    await runtime.advance(0);
    expect(await clientInUse()).toBe(0);
  });

  it('does not count the open connection to a replaced primary against a new client', async () => {
    const { runtime, servers, client, stop } = await open();
    await stop(3);
    servers.slots = [4, 2, 3];
    await runtime.advance(DISCOVERY_MS);
    expect(addressOfSlot(client, 0)).toBe('redis:4');
  });

  it('does not ask a silent primary for the slots, and closes the replaced client without its reply', async () => {
    const { runtime, servers, client } = await open();
    servers.silent.add(1);
    client.disconnect(true);
    await runtime.advance(DISCOVERY_MS);
    const [replaced, next] = servers.clients;
    expect(next!._options.rootNodes.map(({ socket }) => socket.port)).toEqual([2, 3]);
    expect(replaced!.destroy).not.toHaveBeenCalled();
    await runtime.advance(DEFAULTS.connectTimeout);
    expect(replaced!.destroy).toHaveBeenCalled();
  });

  it.each([
    [new TypeError('no master'), NO_SERVER_FOR_SLOT.reason, 1],
    [Object.assign(new Error('reset'), { code: 'ECONNRESET' }), CONNECTION_LOST.reason, 1],
    [new Error('OOM'), 'OOM', 1],
    [new Error('CLUSTERDOWN Hash slot not served'), 'CLUSTERDOWN Hash slot not served', 2],
  ])('translates %s, and looks for the slots only if a server has left', async (error, reason, clients) => {
    const { runtime, servers, clientInUse } = await open();
    servers.clients[0]!.sendCommand.mockRejectedValue(error);
    await expect(clientInUse()).rejects.toThrow(reason);
    await runtime.advance(0);
    expect(servers.clients).toHaveLength(clients);
  });

  it('quits only after the replies of all primaries, so that no release is cut off', async () => {
    const { runtime, servers, client } = await open();
    await client.quit();
    servers.silent.add(3);
    const onQuit = jest.fn();
    void client.quit().then(onQuit);
    await runtime.advance(0);
    expect(onQuit).not.toHaveBeenCalled();
  });

  it('connects its copies, for subscriptions and for the replicas of a primary', async () => {
    const { runtime, client } = await open();
    const copies = [client.duplicate!(), serversOf(client)[0]!.duplicate!({ keyPrefix: '' })];
    await runtime.advance(0);
    expect(copies).toMatchObject([{ status: 'ready' }, { status: 'ready' }]);
  });

  it('ends no process by an error of a client of node-redis', async () => {
    const { servers } = await open();
    expect(() => servers.clients[0]!.emit('error', REFUSED)).not.toThrow();
  });

  it.each(['between two searches', 'during a search'])('leaves nothing open if it is closed %s', async (moment) => {
    const { runtime, servers, client, events } = await open(3);
    servers.down.clear();
    if (moment === 'during a search') client.refreshSlotsCache!();
    client.disconnect();
    await runtime.advance(0);
    const opened = servers.clients.length;
    client.refreshSlotsCache!();
    servers.clients[0]!.emit('node-error');
    await runtime.advance(0);
    expect([client.status, servers.clients.length, ...events]).toEqual(['end', opened, 'ready']);
    expect(servers.clients.filter(({ destroy }) => destroy.mock.calls.length === 0)).toEqual([]);
    expect(runtime.pendingTimers).toBe(0);
  });
});
