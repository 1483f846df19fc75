import { beforeEach, describe, expect, it } from '@jest/globals';
import { ManualRuntime } from 'nestjs-fenced-lock/testing';
import { Viewers, type ComposeUpdate } from '../../../lib/dashboard/viewers.js';
import { FakeResponse } from './fake-response.js';

const MB = 1024 * 1024;

let runtime: ManualRuntime;
let viewers: Viewers;
let table: number;
let composed: number;
let padding: string;

beforeEach(() => {
  runtime = new ManualRuntime();
  viewers = new Viewers(runtime.clock, compose);
  [table, composed, padding] = [0, 0, ''];
});

const compose: ComposeUpdate = (sent) => {
  composed++;
  return { json: JSON.stringify([sent.table ?? null, table]) + padding, versions: { ...sent, table } };
};

function update(): void {
  table++;
  viewers.sendChanges();
}

function connect(client = 'client', response = new FakeResponse()): FakeResponse {
  viewers.add(response.asResponse, client);
  return response;
}

function connectStalled(client: string): FakeResponse {
  const response = connect(client);
  response.keepsUp = false;
  viewers.sendToNew();
  return response;
}

const isOpen = ({ writableEnded, destroyed }: FakeResponse): boolean => !writableEnded && !destroyed;

describe('Viewers', () => {
  it('get an event stream that proxies do not buffer, on a connection that closes with it', () => {
    expect(connect().head).toEqual([
      200,
      {
        'Content-Type': 'text/event-stream; charset=utf-8',
        'Cache-Control': 'no-store, no-transform',
        'X-Accel-Buffering': 'no',
        'X-Content-Type-Options': 'nosniff',
        'Cross-Origin-Resource-Policy': 'same-origin',
        Connection: 'close',
      },
    ]);
    const response = new FakeResponse();
    response.req.httpVersionMajor = 2;
    expect(connect('client', response).head![1]).not.toHaveProperty('Connection');
  });

  it('get their changes, and share a message if these are the same', () => {
    const early = connect();
    update();
    const [late, later] = [connect(), connect()];
    update();
    expect(early.updates).toEqual([
      [null, 1],
      [1, 2],
    ]);
    expect([late.updates, later.updates]).toEqual([[[null, 2]], [[null, 2]]]);
    expect(composed).toBe(3);
  });

  it('share the first message if they connect within a second', () => {
    const early = connect();
    update();
    composed = 0;
    const crowd = Array.from({ length: 40 }, () => {
      const response = connect();
      viewers.sendToNew();
      return response;
    });
    expect(crowd.map(({ updates }) => updates)).toEqual(crowd.map(() => [[null, 1]]));
    expect([early.updates.length, composed]).toEqual([1, 1]);
    runtime.pause(1001);
    connect();
    viewers.sendToNew();
    expect(composed).toBe(2);
  });

  it('get no message that was composed before the last viewer left', () => {
    connectStalled('client').destroy();
    table++;
    const next = connect();
    viewers.sendToNew();
    expect(next.updates).toEqual([[null, 1]]);
  });

  it('skip updates while they read slowly, and then get all changes in one message', () => {
    const slow = connect();
    slow.keepsUp = false;
    for (let round = 0; round < 100; round++) update();
    expect(slow.updates).toEqual([[null, 1]]);
    slow.catchUp();
    update();
    expect(slow.updates).toEqual([
      [null, 1],
      [1, 101],
    ]);
  });

  it('need at most four messages per update, regardless of how they read', () => {
    const slow = Array.from({ length: 10 }, () => {
      const response = connect();
      response.keepsUp = false;
      update();
      return response;
    });
    for (const response of slow) response.catchUp();
    composed = 0;
    update();
    expect(composed).toBe(4);
    expect(slow.map(({ updates }) => updates.at(-1))).toEqual([
      [1, 11],
      [2, 11],
      [3, 11],
      ...Array(7).fill([null, 11]),
    ]);
  });

  it('get a large message in chunks, as fast as they read', () => {
    padding = ' '.repeat(MB);
    const slow = connectStalled('client');
    expect(slow.written.join('').length).toBe(64 * 1024);
    slow.emit('drain');
    expect(slow.written.join('').length).toBe(128 * 1024);
    slow.catchUp();
    expect(JSON.parse(slow.written.join('').slice('data: '.length))).toEqual([null, 0]);
  });

  it('are disconnected after reading nothing for half a minute', () => {
    const stuck = connect();
    stuck.keepsUp = false;
    update();
    runtime.pause(30_000);
    update();
    expect(stuck.destroyed).toBe(false);
    runtime.pause(1);
    update();
    expect(stuck.destroyed).toBe(true);
    expect(viewers.hasAny).toBe(false);
  });

  it('are removed when they disconnect', () => {
    const response = connect();
    response.destroy();
    expect(viewers.hasAny).toBe(false);
    update();
    expect(response.written).toEqual([]);
  });

  it('are all disconnected by disconnectAll(), including those that do not read', () => {
    const [reader, stuck] = [connect(), connect()];
    stuck.keepsUp = false;
    update();
    viewers.disconnectAll();
    expect([reader.writableEnded, reader.destroyed]).toEqual([true, false]);
    expect([stuck.writableEnded, stuck.destroyed]).toEqual([true, true]);
    expect(viewers.hasAny).toBe(false);
  });
});

describe('The stream beyond the limit of 50', () => {
  it('ends a stream of the client with the most streams', () => {
    const first = connect('operator');
    const many = Array.from({ length: 48 }, () => connect('greedy'));
    const last = connect('another operator');
    expect([first, ...many, last].every(isOpen)).toBe(true);
    const newcomer = connect('a third operator');
    expect([first, last, newcomer].every(isOpen)).toBe(true);
    expect(many.map(isOpen)).toEqual([false, ...Array<boolean>(47).fill(true)]);
  });

  it('ends a stalled stream first if all clients have the same address', () => {
    const first = connect('proxy');
    update();
    const stalled = Array.from({ length: 49 }, () => connectStalled('proxy'));
    runtime.pause(1);
    const newcomer = connect('proxy');
    expect([first, newcomer].every(isOpen)).toBe(true);
    expect(stalled.filter(isOpen)).toHaveLength(48);
  });

  it('ends the oldest stream if none is stalled', () => {
    const streams = Array.from({ length: 51 }, () => connect('proxy'));
    expect(streams.map(isOpen)).toEqual([false, ...Array<boolean>(50).fill(true)]);
  });
});

describe('Slow viewers', () => {
  it('keep at most 32 MB in memory, counting a shared message once', () => {
    padding = ' '.repeat(10 * MB);
    const operator = connect('operator');
    update();
    const sharing = Array.from({ length: 20 }, () => connectStalled('greedy'));
    expect(sharing.every(isOpen)).toBe(true);

    const others = [1, 2, 3].map(() => {
      runtime.pause(1001);
      return connectStalled('greedy');
    });
    expect(sharing.some(isOpen)).toBe(false);
    expect([operator, ...others].every(isOpen)).toBe(true);
  });

  it('lose the stream that was not read for the longest time', () => {
    padding = ' '.repeat(10 * MB);
    const reading = connectStalled('proxy');
    const stalled = [1, 2, 3].map(() => {
      runtime.pause(1001);
      reading.emit('drain');
      return connectStalled('proxy');
    });
    expect([reading, ...stalled].map(isOpen)).toEqual([true, false, true, true]);
  });

  it('get a single message that is larger than the limit', () => {
    padding = ' '.repeat(33 * MB);
    expect(isOpen(connectStalled('client'))).toBe(true);
  });
});
