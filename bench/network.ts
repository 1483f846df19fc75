import { TcpProxy } from '../test/support/proxies/tcp-proxy.js';

/** Starts a proxy that delays the replies of a local server. Returns it with the URL that leads through it. */
export async function behindDelay(
  url: string,
  roundTripMs: number,
): Promise<{ readonly url: string; readonly proxy: TcpProxy }> {
  const address = new URL(url);
  const proxy = await TcpProxy.start(Number(address.port));
  proxy.delay(roundTripMs);
  address.port = String(proxy.port);
  return { url: address.href, proxy };
}
