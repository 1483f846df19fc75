import type { HttpAdapterHost } from '@nestjs/core';
import { patch, type Around } from '../../common/patch.js';
import { findScope } from '../../locks/units/lock-scope.js';
import { findPrototypeOfReplies, type Reply } from '../internals/fastify-reply.js';
import { patchShared } from '../internals/shared-methods.js';
import { onResponseEnd } from './response-events.js';

/**
 * A reply of Fastify can be awaited, which `return reply.send(…)` does. In Fastify 5.12.10, and with HTTP/2, that wait
 * may never end if the client has left, so locked work would keep its key for good. Other code keeps that behavior.
 */
export function endLockedWaitsForReplies(http: HttpAdapterHost): void {
  const prototype = findPrototypeOfReplies(http);
  if (prototype) patchShared('then', waitForEnd, prototype);
}

const waitForEnd: Around<Reply, 'then'> = function (then, fulfilled, rejected) {
  if (!findScope()) return then(fulfilled, rejected);
  new Promise<void>((resolve, reject) => {
    then(resolve, reject);
    onResponseEnd(this.raw, () => resolve());
  })
    .then(() => skipRemainingSteps(this))
    .then(fulfilled, (error: unknown) => rejected?.(error));
};

/**
 * A hook refuses a request by awaiting its reply. After that wait, Fastify runs the next hooks and the handler unless the
 * reply counts as sent. `hijack()` would stop them too, but then a later `send` would leave its stream open.
 */
function skipRemainingSteps(reply: Reply): void {
  if (reply.sent) return;
  const markAsSent = (): unknown =>
    Object.defineProperty(reply, 'sent', { value: true, configurable: true, writable: true });
  markAsSent();
  patch(reply, 'send', (send, ...args) => {
    Reflect.deleteProperty(reply, 'sent');
    try {
      return send(...args);
    } finally {
      markAsSent();
    }
  });
}
