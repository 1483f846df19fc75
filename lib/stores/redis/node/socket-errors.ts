import { setImmediate } from '../../../common/runtime.js';
import type { RedisClient } from '../redis-client.js';

type Client = Pick<RedisClient, 'on' | 'isCluster'>;

/**
 * ioredis listens only to the first error of a socket. A TLS socket can emit another, which would end the process. That
 * happens, for example, if it is closed during a handshake in which it refuses the certificate.
 */
export function ignoreFurtherSocketErrors(client: Client): void {
  if (client.isCluster) return void client.on('+node', ignoreFurtherSocketErrors);
  const listen = (): void => {
    const { stream } = client as { stream?: NodeJS.EventEmitter };
    if (stream && !stream.listeners('error').includes(ignore)) stream.on('error', ignore);
  };
  // The client creates its socket shortly after the first event, but behind Sentinels only when one has answered.
  client.on('connecting', () => void setImmediate(listen));
  client.on('connect', listen);
}

function ignore(): void {}
