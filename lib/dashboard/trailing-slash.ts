import type { ServerResponse } from 'node:http';

interface MiddlewareRequest {
  readonly method?: string;
  readonly url?: string;
  /** Set if the adapter has changed `url`. */
  readonly originalUrl?: string;
}

/**
 * Redirects `/locks/` to `/locks`. It must not serve the page itself, because a rule for `/locks` in a proxy may not cover
 * that spelling. This is a middleware, because the router of Fastify doesn't pass such a request to the controller.
 */
export function redirectTrailingSlash(request: MiddlewareRequest, response: ServerResponse, next: () => void): void {
  const { method, url = '', originalUrl = url } = request;
  const [, lastSegment, query = ''] = /^[^?]*\/([^/?]+)\/(\?.*)?$/.exec(originalUrl) ?? [];
  if (lastSegment === undefined || (method !== 'GET' && method !== 'HEAD')) return next();
  // A relative address stays on this host, and keeps a prefix that a proxy has removed.
  response.writeHead(302, { Location: `../${lastSegment}${query}` }).end();
}
