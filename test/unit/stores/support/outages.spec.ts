import { beforeEach, describe, expect, it } from '@jest/globals';
import { Deadline, now } from '../../../../lib/common/deadline.js';
import { ReconnectGate } from '../../../../lib/stores/support/reconnect-gate.js';
import { UndoQueue } from '../../../../lib/stores/support/undo-queue.js';
import { ManualRuntime } from '../../../../lib/testing/manual-runtime.js';

const broken = new Error('broken');
let runtime: ManualRuntime;
let server: { isUp: boolean; failed: number; served: number };
beforeEach(() => {
  runtime = new ManualRuntime();
  server = { isUp: false, failed: 0, served: 0 };
});

async function request(): Promise<void> {
  server[server.isUp ? 'served' : 'failed']++;
  if (!server.isUp) throw broken;
}

/** Makes 300 calls in 3 s. */
async function callOften(call: () => unknown): Promise<void> {
  for (let count = 0; count < 300; count++) {
    call();
    await runtime.advance(10);
  }
}

describe('ReconnectGate in an outage', () => {
  let gate: ReconnectGate;
  let errors: unknown[];
  const send = (work = request, limitMs = 3000): void =>
    void gate.send(work, limitMs).catch((error: unknown) => errors.push(error));
  beforeEach(async () => {
    gate = new ReconnectGate(runtime, (error) => error === broken);
    errors = [];
    await callOften(send);
    await runtime.advance(300);
  });

  it('fails many calls with few connections', () => {
    expect(errors).toEqual(Array(300).fill(broken));
    expect(server.failed).toBeLessThan(25);
  });

  it('serves all calls when the server is back, and then delays none', async () => {
    server.isUp = true;
    for (let count = 0; count < 5; count++) send();
    await runtime.advance(300);
    send();
    expect(server.served).toBe(6);
  });

  it('delays a request by a third of its limit at most, also if the one before it hangs', async () => {
    server.isUp = true;
    send(() => new Promise(() => undefined));
    send(request, 30);
    await runtime.advance(10);
    expect(server.served).toBe(1);
  });

  it('shares no other errors than those of the connection', async () => {
    server.isUp = true;
    send(() => Promise.reject(new Error('refused')));
    send();
    await runtime.advance(300);
    expect(server.served).toBe(1);
  });
});

describe('UndoQueue in an outage', () => {
  let queue: UndoQueue;
  beforeEach(async () => {
    queue = new UndoQueue(runtime);
    const end = new Deadline(runtime.clock, now(runtime.clock), 30_000);
    queue.add(() => Promise.reject(new Error('always refused')), end);
    await callOften(() => queue.add(request, end));
  });

  it('sends few requests, and all when the server is back, although one keeps failing', async () => {
    expect(server.failed).toBeLessThan(12);
    server.isUp = true;
    await runtime.advance(2000);
    expect(server.served).toBe(300);
  });

  it('gives up when the locks have expired', async () => {
    await runtime.advance(30_000);
    expect(runtime.pendingTimers).toBe(0);
  });

  it('stops when it is closed', () => {
    queue.close();
    expect(runtime.pendingTimers).toBe(0);
  });
});
