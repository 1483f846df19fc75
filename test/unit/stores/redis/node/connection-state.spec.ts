import { describe, expect, it, jest } from '@jest/globals';
import { ConnectionState } from '../../../../../lib/stores/redis/node/connection-state.js';
import { ManualRuntime } from '../../../../../lib/testing/manual-runtime.js';
import { fakeIoredis } from '../../../../support/clients/fake-ioredis.js';

function setUp(own: boolean, clientMembers: object = {}) {
  const runtime = new ManualRuntime();
  const client = fakeIoredis(clientMembers);
  const log = jest.fn();
  const state: ConnectionState = new ConnectionState('n', client, own, runtime.timers, log, () => state.recovered());
  state.connect();
  const events: string[] = [];
  state.reachability.observe({ nodeDown: () => events.push('down'), nodeUp: () => events.push('up') });
  return { runtime, client, log, state, events };
}

describe('A connection', () => {
  it('is down while replicas are missing or the server hangs, and up when both are over', () => {
    const { state, events } = setUp(false);
    state.setObstacle('no replica');
    state.recovered();
    expect(events).toEqual(['down']);
    state.requestTimedOut();
    state.setObstacle(undefined);
    expect(events).toEqual(['down']);
    state.recovered();
    expect(events).toEqual(['down', 'up']);
  });

  it('is not up when the replicas are back while the client is disconnected', async () => {
    const { client, state, events } = setUp(false);
    state.setObstacle('no replica');
    await client.loseConnection();
    state.setObstacle(undefined);
    expect(events).not.toContain('up');
  });

  it('is not reported as down because of an error while it works, or when the application closes it', async () => {
    const { client, events } = setUp(false);
    client.emit('error', new Error('WRONGPASS invalid'));
    await client.become('ready');
    await client.loseConnection('end');
    expect(events).toEqual([]);
  });

  it('reports a timeout of its client after a block only if that keeps happening, and names the block once', async () => {
    const { runtime, client, state } = setUp(false, { options: { socketTimeout: 1000 } });
    await client.loseConnection();
    runtime.pause(3000);
    runtime.timers.eventLoop!.timerFired(0);
    const timeOut = (): boolean => client.emit('error', new Error('connect ETIMEDOUT'));
    timeOut();
    expect(state.disconnection.reason).not.toContain('ETIMEDOUT');
    for (let timeouts = 0; timeouts < 4; timeouts++) timeOut();
    expect(state.disconnection).toEqual({
      kind: 'socket-timeout',
      reason: expect.stringMatching(/^not connected \(connect ETIMEDOUT, and [^,]* 3000 ms\)$/),
      blockedMs: 3000,
    });
  });

  it('of the module ends with QUIT, so that open releases arrive, and ignores later errors', async () => {
    const { client, state } = setUp(true);
    await state.close();
    expect(client.quit).toHaveBeenCalled();
    expect(() => client.emit('error', new Error('read ECONNRESET'))).not.toThrow();
  });

  it('is logged once for each outage and its end, but not for an idle connection that the server closes', async () => {
    const { client, log } = setUp(false);
    const reconnectAfter = async (closes: number): Promise<void> => {
      for (let count = 0; count < closes; count++) await client.loseConnection();
      await client.become('ready');
    };
    await reconnectAfter(1);
    expect(log).not.toHaveBeenCalled();
    await reconnectAfter(3);
    await reconnectAfter(3);
    expect(log).toHaveBeenCalledTimes(4);
  });

  it('does not name the error of an earlier outage', async () => {
    const { client, state } = setUp(false, { status: 'connecting' });
    client.emit('error', new Error('WRONGPASS invalid'));
    await client.become('ready');
    await client.loseConnection();
    expect(state.disconnection.reason).not.toContain('WRONGPASS');
  });

  it.each([
    ['is replaced soon if the module has opened it', true, [[true]]],
    ['stays if the application has opened it', false, []],
  ])('that is silent while another one gets answers %s', async (_, own, disconnects) => {
    const { runtime, client, state } = setUp(own);
    state.requestTimedOut();
    await runtime.advance(200);
    await client.copies[0]?.become('ready');
    await runtime.advance(200);
    expect(client.disconnect.mock.calls).toEqual(disconnects);
  });

  it('behind Sentinels is not opened again after the node is closed', async () => {
    const { runtime, client, state } = setUp(true, { options: { path: 'unused', sentinels: [] } });
    state.requestTimedOut();
    await state.close();
    await client.become('end');
    expect(client.disconnect).toHaveBeenCalled();
    expect(client.connect).not.toHaveBeenCalled();
    expect(runtime.pendingTimers).toBe(0);
  });

  it('stays after a late reply, and is replaced after a later timeout without one', async () => {
    const { runtime, client, state } = setUp(true);
    state.requestTimedOut();
    state.lateReplyArrived();
    await runtime.advance(5000);
    expect(client.disconnect).not.toHaveBeenCalled();
    state.requestTimedOut();
    await runtime.advance(200);
    client.copies[0]!.emit('error', new Error('connect ECONNREFUSED'));
    await runtime.advance(5000);
    expect(client.disconnect.mock.calls).toEqual([[true]]);
    expect(client.copies.map(({ disconnect }) => disconnect.mock.calls.length)).toEqual([1, 1]);
  });
});

describe('A Cluster whose client only says that its connection is closed', () => {
  function setUpCluster() {
    const parts = setUp(false, { isCluster: true, status: 'connecting', nodes: (): unknown[] => [parts.client] });
    const failToConnect = (): void => void parts.client.emit('error', new Error('Connection is closed.'));
    failToConnect();
    return { ...parts, failToConnect, probes: parts.client.copies };
  }

  it('gets the cause from one probe at a time', () => {
    const { state, failToConnect, probes } = setUpCluster();
    failToConnect();
    expect(probes).toHaveLength(1);
    probes[0]!.emit('error', new Error('certificate has expired'));
    failToConnect();
    probes[0]!.emit('error', new Error('read ECONNRESET'));
    expect(state.disconnection.reason).toContain('certificate has expired');
    expect(probes.map(({ disconnect }) => disconnect.mock.calls.length)).toEqual([1, 0]);
  });

  it.each(['ready', 'end'] as const)('is probed again after the event `%s` of the probe', async (status) => {
    const { failToConnect, probes } = setUpCluster();
    await probes[0]!.become(status);
    failToConnect();
    expect(probes).toHaveLength(2);
  });

  it('keeps no probe open when the client is ready, or the node is closed', async () => {
    const [connected, closed] = [setUpCluster(), setUpCluster()];
    await connected.client.become('ready');
    await closed.state.close();
    for (const { probes } of [connected, closed]) expect(probes[0]!.disconnect).toHaveBeenCalled();
  });
});
