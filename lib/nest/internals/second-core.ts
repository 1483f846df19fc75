import { NestApplication, NestApplicationContext, NestFactory } from '@nestjs/core';

interface Factory {
  createNestInstance?: (this: Factory, application: object, ...further: unknown[]) => unknown;
}

interface HybridApplication {
  connectMicroservice: (this: HybridApplication, ...args: unknown[]) => object;
}

/**
 * Calls `listener` for each new microservice that inherits from a second copy of `@nestjs/core`, as it can in a pnpm
 * workspace. The patches of `NestApplicationContext` don't reach such a microservice.
 */
export function onMicroserviceOfSecondCore(listener: (microservice: object) => void): void {
  const inspect = (created: object): object => {
    const isMicroservice = 'registerListeners' in Object(created);
    if (isMicroservice && !(created instanceof NestApplicationContext)) listener(created);
    return created;
  };

  const hybrid = NestApplication.prototype as unknown as HybridApplication;
  const { connectMicroservice } = hybrid;
  hybrid.connectMicroservice = function (...args): object {
    return inspect(connectMicroservice.apply(this, args));
  };

  const factory = NestFactory as unknown as Factory;
  const { createNestInstance } = factory;
  if (!createNestInstance) return;
  factory.createNestInstance = function (application, ...further): unknown {
    return createNestInstance.call(this, inspect(application), ...further);
  };
}
