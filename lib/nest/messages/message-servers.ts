import type { HttpAdapterHost, ModulesContainer } from '@nestjs/core';
import { patch } from '../../common/patch.js';
import { onMicroservice } from './internals/microservices.js';
import { followSecondCore } from './internals/second-core.js';
import { MessageServer } from './message-server.js';

/** What the microservices need from the life cycle of their application. */
interface Application {
  longestTimeoutMs(): number;
  serverListens(): void;
  /** Resolves when the first step of the shutdown has ended. */
  beginShutdown(): Promise<void>;
}

/** The servers of all microservices of an application. */
export class MessageServers {
  readonly #servers: MessageServer[] = [];

  constructor(modules: ModulesContainer, http: HttpAdapterHost, application: Application) {
    followSecondCore(modules, http);
    onMicroservice(modules, (microservice, server) => {
      patch(server, 'listen', (listen, ...args) => {
        application.serverListens();
        return listen(...args);
      });
      this.#servers.push(new MessageServer(server, () => application.longestTimeoutMs()));
      // A microservice closes its server before the first hook.
      patch(microservice, 'close', (close, ...args) => application.beginShutdown().then(() => close(...args)));
    });
  }

  /** Resolves with whether a server has stopped its messages, which may have started further work. */
  async beginShutdown(workEnded: Promise<unknown>): Promise<boolean> {
    const stopped = await Promise.all(this.#servers.map((server) => server.beginShutdown(workEnded)));
    return stopped.includes(true);
  }
}
