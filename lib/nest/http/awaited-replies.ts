import type { HttpAdapterHost } from '@nestjs/core';
import { patch } from '../../common/patch.js';
import { findScope } from '../../locks/units/lock-scope.js';
import { findPrototypeOfReplies, type Reply } from './internals/fastify-reply.js';
import { claimShared } from '../internals/shared-methods.js';
import { onResponseEnd } from '../internals/response-events.js';

/**
 * A reply of Fastify can be awaited, which `return reply.send(…)` does. In Fastify 5.12.10, and with HTTP/2, that wait
 * may never end if the client has left, so locked work would keep its key for good. Other code keeps that behavior.
 */
export function endLockedWaitsForReplies(http: HttpAdapterHost): void {
  const prototype = findPrototypeOfReplies(http);
  if (typeof prototype?.then !== 'function' || !claimShared('then', prototype)) return;
  const { then } = prototype;
  // Nest awaits the reply of each route. The Proxy of `patch` would make a route without a lock 2 % slower.
  prototype.then = function (fulfilled, rejected) {
    if (this.sent || !findScope()) return then.call(this, fulfilled, rejected);
    new Promise<void>((resolve, reject) => {
      then.call(this, resolve, reject);
      onResponseEnd(this.raw, () => resolve());
    })
      .then(() => skipRemainingSteps(this))
      .then(fulfilled, (error: unknown) => rejected?.(error));
  };
}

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
