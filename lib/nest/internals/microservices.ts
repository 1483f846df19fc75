import { NestApplicationContext, type ModulesContainer } from '@nestjs/core';
import { onMicroserviceOfSecondCore } from './second-core.js';
import { warnOfVersion } from './unsupported-version.js';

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
  selectContextModule: (this: Context) => void;
  readonly container?: { getModules(): { readonly [LISTENER]?: Listener } };
  readonly registerListeners?: unknown;
  /** Nest 10 calls it `server`. */
  readonly serverInstance?: Partial<NestServer>;
  readonly server?: Partial<NestServer>;
}

const prototype = NestApplicationContext.prototype as unknown as Context;
/** A property of the modules, because an `instrument` can replace the injected container by a proxy. */
const LISTENER = Symbol('nestjs-fenced-lock: listener for microservices');
let isPatched = false;

export function canFindMicroservices(): boolean {
  return typeof prototype.selectContextModule === 'function';
}

/**
 * Calls `listener` for each microservice of the application, when it has its server. Providers can't reach servers in
 * Nest 10, and the microservice in no version. But its constructor calls a method of its base class.
 */
export function onMicroservice(modules: ModulesContainer, listener: Listener): void {
  Object.assign(modules, { [LISTENER]: listener });
  if (isPatched || !canFindMicroservices()) return;
  isPatched = true;
  const { selectContextModule } = prototype;
  prototype.selectContextModule = function (): void {
    selectContextModule.call(this);
    if (typeof this.registerListeners === 'function') announce(this);
  };
  onMicroserviceOfSecondCore((microservice) => announce(microservice as Context));
}

function announce(microservice: Context): void {
  const listener = microservice.container?.getModules()[LISTENER];
  if (!listener) return;
  const server = microservice.serverInstance ?? microservice.server;
  if (typeof server?.getHandlers === 'function') return listener(microservice, server as NestServer);
  const effect = 'A refused message can stay unacknowledged, and a shutdown can drop the answer of a message handler.';
  warnOfVersion('@nestjs/microservices', effect);
}
