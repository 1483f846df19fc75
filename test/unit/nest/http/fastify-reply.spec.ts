import { describe, expect, it, jest } from '@jest/globals';
import { EventEmitter } from 'node:events';
import type { ServerResponse } from 'node:http';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { HttpResponse } from '../../../../lib/nest/http/http-response.js';

/** Gives a locked route a reply that only the test settles, because newer versions of Fastify ignore a disconnect. */
function startRoute() {
  const raw = Object.assign(new EventEmitter(), { req: {}, destroyed: false, writableEnded: false });
  const then = jest.fn<(fulfilled: () => void, rejected: (error: Error) => void) => void>();
  const reply: object = { raw, then };
  const parameters = { isSentByHandler: true, isKnownToHandler: true, nextIndex: undefined };
  void new HttpResponse(raw as unknown as ServerResponse, reply, parameters);
  const onSettled = jest.fn();
  async function returnReply(): Promise<void> {
    Promise.resolve(reply).then(() => onSettled('fulfilled'), onSettled);
    await nextTurn();
  }
  async function outcomes(): Promise<unknown[]> {
    await nextTurn();
    return onSettled.mock.calls.flat();
  }
  return { raw, fastify: then.mock, returnReply, outcomes };
}

describe('A locked route that returns the reply of Fastify', () => {
  it('ends when the client disconnects', async () => {
    const { raw, returnReply, outcomes } = startRoute();
    await returnReply();
    expect(await outcomes()).toEqual([]);
    raw.emit('close');
    expect(await outcomes()).toEqual(['fulfilled']);
  });

  it('ends if the client has left already', async () => {
    const { raw, returnReply, outcomes } = startRoute();
    raw.destroyed = true;
    await returnReply();
    expect(await outcomes()).toEqual(['fulfilled']);
  });

  it('otherwise ends when Fastify says so', async () => {
    const { raw, fastify, returnReply, outcomes } = startRoute();
    await returnReply();
    raw.emit('finish');
    expect(await outcomes()).toEqual([]);
    fastify.calls[0]![0]();
    expect(await outcomes()).toEqual(['fulfilled']);
  });

  it('gets the error of Fastify', async () => {
    const { fastify, returnReply, outcomes } = startRoute();
    await returnReply();
    const error = new Error('write failed');
    fastify.calls[0]![1](error);
    expect(await outcomes()).toEqual([error]);
  });
});
