import type { NestModule } from './container.js';

/* The modules of `@nestjs/bull` and `@nestjs/bullmq`, which have both queues and listeners. */

export function isQueueModule({ metatype }: NestModule): boolean {
  return 'registerQueue' in metatype;
}

export function isBullMqModule(module: NestModule): boolean {
  return isQueueModule(module) && 'registerFlowProducer' in module.metatype;
}

export function isBullModule(module: NestModule): boolean {
  return isQueueModule(module) && !isBullMqModule(module);
}

export function isNamedBullModule(module: NestModule): boolean {
  return module.metatype.name === 'BullModule' && isBullModule(module);
}
