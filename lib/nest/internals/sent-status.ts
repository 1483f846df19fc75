import type { ServerResponse } from 'node:http';

interface SentHeaders {
  /** HTTP/1: the text that was sent before the body. */
  readonly _header?: string | null;
  /** HTTP/2 */
  readonly stream?: { readonly sentHeaders?: { readonly ':status'?: number } };
}

/**
 * Returns the status that the client has got. `statusCode` can differ, because Nest sets it to the status of the route,
 * even if a middleware has answered already.
 */
export function sentStatusOf(response: ServerResponse): number {
  const { _header: header, stream } = response as SentHeaders;
  const status = /^HTTP\/1\.\d (\d{3})/.exec(header ?? '')?.[1] ?? stream?.sentHeaders?.[':status'];
  return Number(status ?? response.statusCode);
}
