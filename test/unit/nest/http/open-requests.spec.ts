import { afterEach, beforeEach, describe, expect, it } from '@jest/globals';
import { AsyncResource } from 'node:async_hooks';
import { once } from 'node:events';
import { createServer, get, type Server, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { currentTick, type TickScope } from '../../../../lib/jobs/job.js';
import { OpenRequests, runsForRequest } from '../../../../lib/nest/http/open-requests.js';
import { eventually } from '../../../support/eventually.js';

setFlagsFromString('--expose-gc');
const collectGarbage = runInNewContext('gc') as () => void;

describe('OpenRequests', () => {
  let server: Server;
  let requests: OpenRequests;

  beforeEach(async () => {
    server = createServer().listen(0, '127.0.0.1');
    requests = new OpenRequests();
    requests.watch(server);
    await once(server, 'listening');
  });
  afterEach(() => void server.close());

  /** Sends a request. `context` stands for a timer that its handler has started. */
  function receive(): Promise<{ response: WeakRef<ServerResponse>; context: AsyncResource; end(): Promise<unknown> }> {
    const request = get({ host: '127.0.0.1', port: (server.address() as AddressInfo).port, agent: false });
    request.on('response', (response) => response.resume());
    return new Promise((resolve) => {
      server.once('request', (_, strong: ServerResponse) => {
        const response = new WeakRef(strong);
        const end = () => once(response.deref()!.end(), 'close');
        resolve({ response, context: new AsyncResource('timer'), end });
      });
    });
  }

  it('gives requests no context before the first lock, and counts them as callers until they are answered', async () => {
    const early = await receive();
    requests.useContext();
    const late = await receive();
    const hasContext = ({ context, response }: typeof early) =>
      context.runInAsyncScope(() => runsForRequest(response.deref()!));
    expect([early, late].map(hasContext)).toEqual([false, true]);
    const found = [early, late].map(({ context }) => context.runInAsyncScope(() => requests.find()));
    expect(currentTick.run({} as TickScope, () => requests.find())).toBeUndefined();
    await early.end();
    expect(found.map((request) => request?.isOpen())).toEqual([false, true]);
    expect(early.context.runInAsyncScope(() => requests.find())).toBeUndefined();
    await late.end();
  });

  it.each(['before', 'after'])('lets a timer keep no answered request %s the first lock', async (moment) => {
    if (moment === 'after') requests.useContext();
    const { response, context, end } = await receive();
    await end();
    await eventually(() => {
      collectGarbage();
      expect(response.deref() === undefined).toBe(true);
    });
    expect(context.runInAsyncScope(() => requests.find())).toBeUndefined();
  });
});
