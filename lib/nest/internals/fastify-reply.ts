import type { HttpAdapterHost } from '@nestjs/core';
import type { ServerResponse } from 'node:http';
import { findScope } from '../../locks/holding/lock-scope.js';
import { onResponseEnd } from '../http/response-events.js';

interface Reply {
  readonly raw: ServerResponse;
  then(this: Reply, fulfilled: () => void, rejected?: (error: unknown) => void): void;
}

const replacements = new WeakSet<object>();

/**
 * A reply of Fastify can be awaited, which `return reply.send(…)` does. In Fastify 5.12.10, that wait never ends if the
 * client leaves before the whole answer is sent, so locked work would keep its key for good. Other code keeps that
 * behavior, because a hook that has refused a request relies on it to keep the handler from running.
 */
export function endLockedWaitsForReplies({ httpAdapter }: HttpAdapterHost): void {
  const prototype = findPrototypeOfReplies(httpAdapter?.getInstance?.() ?? {});
  const original = prototype?.then;
  if (!prototype || typeof original !== 'function' || replacements.has(original)) return;
  const replacement: Reply['then'] = function (fulfilled, rejected) {
    if (!findScope(() => true)) return original.call(this, fulfilled, rejected);
    new Promise<void>((resolve, reject) => {
      original.call(this, resolve, reject);
      onResponseEnd(this.raw, () => resolve());
    }).then(fulfilled, rejected);
  };
  replacements.add(replacement);
  Reflect.set(prototype, 'then', replacement);
}

/** An instance of Fastify has its own subclass, but routes use the base class unless a plugin has decorated it. */
function findPrototypeOfReplies(fastify: Record<symbol, { parent?: { prototype: Reply } }>): Reply | undefined {
  const key = Object.getOwnPropertySymbols(fastify).find(({ description }) => description === 'fastify.Reply');
  return key && fastify[key]?.parent?.prototype;
}
