import { expect, it } from '@jest/globals';
import { once } from 'node:events';
import { IncomingMessage, ServerResponse } from 'node:http';
import { connect, createServer, type Http2ServerResponse } from 'node:http2';
import { Socket, type AddressInfo } from 'node:net';
import { onResponseEnd } from '../../../../lib/nest/internals/response-events.js';
import { sentStatusOf } from '../../../../lib/nest/internals/sent-status.js';
import { onTestFinished } from '../../../support/on-test-finished.js';

it('A response that waits for an earlier one notices the end of their connection after that one was sent', async () => {
  const connection = new Socket();
  const [first, second] = [1, 2].map(() => new ServerResponse(new IncomingMessage(connection)));
  const endings: boolean[] = [];
  onResponseEnd(first!, () => {});
  onResponseEnd(second!, (isCutOff) => endings.push(isCutOff));
  first!.emit('finish');
  await once(connection.destroy(), 'close');
  expect(endings).toEqual([true]);
});

it('The status that was sent over HTTP/2 counts, although Nest sets that of the route afterwards', async () => {
  const server = createServer();
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const session = connect(`http://127.0.0.1:${(server.address() as AddressInfo).port}`);
  onTestFinished(() => {
    session.close();
    server.close();
  });
  session.request().resume();
  const [, response] = (await once(server, 'request')) as [unknown, Http2ServerResponse];
  response.writeHead(202).end();
  response.statusCode = 201;
  expect(sentStatusOf(response as never)).toBe(202);
});
