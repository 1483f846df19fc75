import type { HttpAdapterHost } from '@nestjs/core';
import { findScope } from '../../locks/holding/lock-scope.js';
import { findPrototypeOfReplies, type Reply } from '../internals/fastify-reply.js';
import { onResponseEnd } from './response-events.js';

const replacements = new WeakSet<object>();

/**
 * A reply of Fastify can be awaited, which `return reply.send(…)` does. In Fastify 5.12.10, and with HTTP/2, that wait
 * may never end if the client has left, so locked work would keep its key for good. Other code keeps that behavior,
 * because a hook that has refused a request can rely on it to keep the handler from running.
 */
export function endLockedWaitsForReplies(http: HttpAdapterHost): void {
  const prototype = findPrototypeOfReplies(http);
  const original = prototype?.then;
  if (!prototype || typeof original !== 'function' || replacements.has(original)) return;
  const replacement: Reply['then'] = function (fulfilled, rejected) {
    if (!findScope(() => true)) return original.call(this, fulfilled, rejected);
    new Promise<void>((resolve, reject) => {
      original.call(this, resolve, reject);
      onResponseEnd(this.raw, () => resolve());
    }).then(fulfilled, (error: unknown) => rejected?.(error));
  };
  replacements.add(replacement);
  Reflect.set(prototype, 'then', replacement);
}
