import { describe, expect, it } from '@jest/globals';
import { once } from 'node:events';
import { connect, createServer, type AddressInfo, type Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { systemRuntime, type Runtime } from '../../../../../lib/common/runtime.js';
import { Heartbeat } from '../../../../../lib/stores/postgres/session/heartbeat.js';
import { ManualRuntime } from '../../../../../lib/testing/manual-runtime.js';
import { blockEventLoop } from '../../../../support/processes/block-event-loop.js';

const LIMIT_MS = 80;

function watch(runtime: Runtime) {
  const losses: string[] = [];
  const abort = ({ message }: Error): void => void losses.push(message);
  const session = { query: async () => [], abort };
  return { losses, heartbeat: new Heartbeat(session, { heartbeatMs: 60_000 }, runtime) };
}

function setUp() {
  const runtime = new ManualRuntime();
  return { runtime, ...watch(runtime) };
}

/** Returns both ends of a real connection. */
async function connectPair() {
  const listener = createServer().listen(0, '127.0.0.1');
  await once(listener, 'listening');
  const socket = connect((listener.address() as AddressInfo).port, '127.0.0.1');
  const [[server]] = await Promise.all([once(listener, 'connection'), once(socket, 'connect')]);
  listener.close();
  return { socket, server: (server as Socket).setNoDelay(), close: () => void socket.destroy() };
}

describe('Heartbeat', () => {
  it('keeps the session each time that a blocked event loop has only delayed an answer', async () => {
    const { socket, server, close } = await connectPair();
    const { heartbeat, losses } = watch(systemRuntime);
    heartbeat.queryAnswered();
    try {
      for (let blocks = 0; blocks < 3; blocks++) {
        // Another timer computes after the block, so that each short timer is due before a socket is read.
        void sleep(LIMIT_MS + 20).then(() => {
          blockEventLoop(5);
          return sleep(1);
        });
        const answer = once(socket, 'data');
        heartbeat.querySent(LIMIT_MS);
        server.write('answer');
        blockEventLoop(2 * LIMIT_MS);
        await answer;
        heartbeat.queryAnswered();
        await new Promise((resolve) => setImmediate(resolve));
      }
    } finally {
      heartbeat.stop();
      close();
    }
    expect(losses).toEqual([]);
  });

  it('ends the session with the first read after a block if the server is silent, because a new primary waits no longer', async () => {
    const { runtime, heartbeat, losses } = setUp();
    heartbeat.queryAnswered();
    heartbeat.querySent(LIMIT_MS);
    runtime.pause(1000);
    await runtime.advance(0);
    expect(losses).toEqual([
      'no answer within 80 ms, and the event loop of this process was blocked for at least 990 ms',
    ]);
  });

  it('does not count a block while connecting', async () => {
    const { runtime, heartbeat, losses } = setUp();
    heartbeat.querySent(LIMIT_MS);
    runtime.pause(1000);
    await runtime.advance(LIMIT_MS / 2);
    expect(losses).toEqual([]);
    await runtime.advance(LIMIT_MS / 2);
    expect(losses).toHaveLength(1);
  });
});
