import { describe, expect, it } from '@jest/globals';
import { Heartbeat } from '../../../../../lib/stores/postgres/session/heartbeat.js';
import { ManualRuntime } from '../../../../../lib/testing/manual-runtime.js';

const LIMIT_MS = 1000;

describe('Heartbeat', () => {
  it('keeps the session each time that a blocked event loop has only delayed an answer', async () => {
    const runtime = new ManualRuntime();
    const losses: Error[] = [];
    const session = { query: async () => [], abort: (reason: Error) => void losses.push(reason) };
    const heartbeat = new Heartbeat(session, { heartbeatMs: 100 }, runtime);
    const blockDuringQuery = async (): Promise<void> => {
      heartbeat.querySent(LIMIT_MS);
      runtime.pause(2 * LIMIT_MS);
      // Node runs the timers before it reads from sockets.
      await runtime.advance(0);
    };

    for (let blocks = 0; blocks < 3; blocks++) {
      await blockDuringQuery();
      heartbeat.queryAnswered();
      await runtime.advance(1);
    }
    expect(losses).toEqual([]);

    await blockDuringQuery();
    await runtime.advance(1);
    expect(losses).toHaveLength(1);
  });
});
