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

interface Received {
  response: WeakRef<ServerResponse>;
  context: AsyncResource;
  end: () => Promise<unknown>;
  disconnect: () => Promise<unknown>;
}

const findOpenRequest = () => currentUnits().find(({ awaitedBy, isOpen }) => awaitedBy === 'client' && isOpen);

describe('Open requests', () => {
  let server: Server;

  beforeEach(async () => {
    server = createServer().listen(0, '127.0.0.1');
    watchRequests(server);
    await once(server, 'listening');
  });
  afterEach(() => void server.close());

  /** Sends a request. `context` stands for a timer that its handler has started. */
  function receive(): Promise<Received> {
    const request = get({ host: '127.0.0.1', port: (server.address() as AddressInfo).port, agent: false });
    request.on('response', (response) => response.resume()).on('error', () => {});
    return new Promise((resolve) => {
      server.once('request', (_, strong: ServerResponse) => {
        const response = new WeakRef(strong);
        const end = () => once(response.deref()!.end(), 'close');
        const disconnect = () => {
          request.destroy();
          return once(response.deref()!, 'close');
        };
        resolve({ response, context: new AsyncResource('timer'), end, disconnect });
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

  it('still knows the code of a request whose client has left', async () => {
    const { response, context, disconnect } = await receive();
    const strong = response.deref()!;
    await disconnect();
    expect(context.runInAsyncScope(() => runsForRequest(strong))).toBe(true);
    expect(runsForRequest(strong)).toBe(false);
  });

  it.each([
    [10, 11],
    [0, 0],
  ])('adds its own listener to a limit of %d listeners', async (limit, expected) => {
    server.prependListener('request', (_, response) => response.setMaxListeners(limit));
    const { response, end } = await receive();
    expect([response.deref()!.listenerCount('close'), response.deref()!.getMaxListeners()]).toEqual([1, expected]);
    await end();
  });

  it.each(['end', 'disconnect'] as const)('lets a timer keep no request after its %s', async (ending) => {
    const { response, context, [ending]: finish } = await receive();
    await finish();
    await eventually(() => {
      collectGarbage();
      expect(response.deref() === undefined).toBe(true);
    });
    expect(context.runInAsyncScope(findOpenRequest)).toBeUndefined();
  });
});
