import { NestApplicationContext, type HttpAdapterHost, type ModulesContainer } from '@nestjs/core';
import { hasControllerMethod } from '../../internals/container.js';
import { isMicroserviceHandler } from './message-metadata.js';
import { patchHookCallers } from '../../internals/hook-phases.js';
import { announceMicroservice } from './microservices.js';
import { patchShared } from '../../internals/shared-methods.js';

interface Factory {
  createNestInstance(application: object, ...further: unknown[]): unknown;
}

interface HybridApplication {
  connectMicroservice(...args: unknown[]): object;
}

/**
 * A microservice can inherit from a second copy of `@nestjs/core`, as in a pnpm workspace. The patches of
 * `NestApplicationContext` don't reach it, so it gets its own when it is created.
 */
export function followSecondCore(modules: ModulesContainer, { httpAdapter }: HttpAdapterHost): void {
  if (!httpAdapter)
    patchShared<Factory>('createNestInstance', (create, created, ...further) => create(repair(created), ...further));
  if (hasControllerMethod(modules, isMicroserviceHandler))
    patchShared<HybridApplication>('connectMicroservice', (connect, ...args) => repair(connect(...args)));
}

function repair(created: object): object {
  if (!('registerListeners' in Object(created)) || created instanceof NestApplicationContext) return created;
  announceMicroservice(created);
  patchHookCallers(created);
  return created;
}
