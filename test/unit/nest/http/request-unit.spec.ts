import { afterEach, beforeEach, describe, expect, it } from '@jest/globals';
import { AsyncResource } from 'node:async_hooks';
import { once } from 'node:events';
import { createServer, get, type Server, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { currentUnits } from '../../../../lib/locks/units/unit.js';
import { runsForRequest, watchRequests } from '../../../../lib/nest/http/request-unit.js';
import { eventually } from '../../../support/eventually.js';

setFlagsFromString('--expose-gc');
const collectGarbage = runInNewContext('gc') as () => void;

const findOpenRequest = () => currentUnits().find(({ awaitedAs, isOpen }) => awaitedAs === 'request' && isOpen);

describe('Open requests', () => {
  let server: Server;

  beforeEach(async () => {
    server = createServer().listen(0, '127.0.0.1');
    watchRequests(server);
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

  it('counts each request as a caller until it is answered', async () => {
    const [early, late] = [await receive(), await receive()];
    const hasContext = ({ context, response }: typeof early) =>
      context.runInAsyncScope(() => runsForRequest(response.deref()!));
    expect([early, late].map(hasContext)).toEqual([true, true]);
    const found = [early, late].map(({ context }) => context.runInAsyncScope(findOpenRequest));
    await early.end();
    expect(found.map((request) => request?.isOpen)).toEqual([false, true]);
    expect(early.context.runInAsyncScope(findOpenRequest)).toBeUndefined();
    await late.end();
  });

  it('lets a timer keep no answered request', async () => {
    const { response, context, end } = await receive();
    await end();
    await eventually(() => {
      collectGarbage();
      expect(response.deref() === undefined).toBe(true);
    });
    expect(context.runInAsyncScope(findOpenRequest)).toBeUndefined();
  });
});
