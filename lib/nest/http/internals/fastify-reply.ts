import type { HttpAdapterHost } from '@nestjs/core';
import type { ServerResponse } from 'node:http';

export interface Reply {
  readonly raw: ServerResponse;
  readonly sent: boolean;
  send(...args: unknown[]): unknown;
  then: (this: Reply, fulfilled: () => void, rejected?: (error: unknown) => void) => void;
}

/**
 * Returns undefined for an adapter without Fastify. An instance of Fastify has its own subclass, but routes use the base
 * class unless a plugin has decorated it.
 */
export function findPrototypeOfReplies({ httpAdapter }: HttpAdapterHost): Reply | undefined {
  const fastify: Record<symbol, { parent?: { prototype: Reply } }> = httpAdapter?.getInstance?.() ?? {};
  const key = Object.getOwnPropertySymbols(fastify).find(({ description }) => description === 'fastify.Reply');
  return key && fastify[key]?.parent?.prototype;
}
