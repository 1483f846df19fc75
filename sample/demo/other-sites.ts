import type { IncomingMessage, ServerResponse } from 'node:http';

const LOOPBACK_HOST = /^(127\.0\.0\.1|localhost)(:\d+)?$/i;

/**
 * A middleware for all servers of the demo, because any page in the user's browser can send requests to loopback.
 * Browsers name that page in the Origin of each POST. A site that points its own name at 127.0.0.1 shows in the Host.
 */
export function refuseOtherSites({ headers }: IncomingMessage, response: ServerResponse, next: () => void): void {
  const { host = '', origin } = headers;
  // Under the referrer policy of the dashboard, some browsers send the Origin "null" for a page's own requests.
  const isSameOrigin =
    origin === undefined || origin === `http://${host}` || headers['sec-fetch-site'] === 'same-origin';
  if (LOOPBACK_HOST.test(host) && isSameOrigin) {
    next();
    return;
  }
  response.writeHead(403, { 'Content-Type': 'text/plain; charset=utf-8' });
  response.end('The demo refuses requests of other sites. Open the address that `npm start` has printed.');
}
