import type { ModulesContainer } from '@nestjs/core';
import { patchShared, UNSETTLED_MESSAGES } from '../../internals/shared-methods.js';
import { warnOfVersion } from '../../internals/unsupported-version.js';

export type MessageHandler = ((...args: unknown[]) => unknown) & {
  readonly isEventHandler?: boolean;
  /** The next handler of the same event. */
  readonly next?: MessageHandler;
};

/** One part of an answer. */
export interface AnswerPacket {
  /** Whether it is the last one. */
  readonly isDisposed?: boolean;
}

/** The parts of `Server` of `@nestjs/microservices` that are used here. The package is optional, so it isn't imported. */
export interface NestServer {
  readonly options?: { readonly gracefulShutdown?: boolean };
  getHandlers(): Map<unknown, MessageHandler>;
  /** Gets the messages that the server doesn't answer, whichever decorator their handler has. */
  handleEvent?: (pattern: unknown, packet: unknown, context: unknown, ...further: unknown[]) => unknown;
  /** Since Nest 12.0.4, it gets the messages that the server answers. gRPC doesn't use it. */
  handleRequest?: (
    context: object,
    produce: () => unknown,
    respond: (packet: AnswerPacket) => unknown,
    ...further: unknown[]
  ) => unknown;
  listen: (...args: unknown[]) => unknown;
  close: (...args: unknown[]) => unknown;
}

export interface Microservice {
  close: (...args: unknown[]) => Promise<unknown>;
}

type Listener = (microservice: Microservice, server: NestServer) => void;

interface Context extends Microservice {
  selectContextModule(): void;
  readonly container?: { getModules(): { readonly [LISTENER]?: Listener } };
  readonly registerListeners?: unknown;
  /** Nest 10 calls it `server`. */
  readonly serverInstance?: Partial<NestServer>;
  readonly server?: Partial<NestServer>;
}

/** A property of the modules, because an `instrument` can replace the injected container by a proxy. */
const LISTENER = Symbol('nestjs-fenced-lock: listener for microservices');

/**
 * Calls `listener` for each microservice of the application, when it has its server. Providers can't reach servers in
 * Nest 10, and the microservice in no version. But its constructor calls a method of its base class.
 */
export function onMicroservice(modules: ModulesContainer, listener: Listener): void {
  Object.assign(modules, { [LISTENER]: listener });
  patchShared<Context, 'selectContextModule'>('selectContextModule', function (select) {
    select();
    if (typeof this.registerListeners === 'function') announceMicroservice(this);
  });
}

export function announceMicroservice(created: object): void {
  const microservice = created as Context;
  const listener = microservice.container?.getModules()[LISTENER];
  if (!listener) return;
  const server = microservice.serverInstance ?? microservice.server;
  if (typeof server?.getHandlers === 'function') return listener(microservice, server as NestServer);
  warnOfVersion('@nestjs/microservices', UNSETTLED_MESSAGES);
}
