import { Module, type CallHandler, type ExecutionContext, type ModuleMetadata } from '@nestjs/common';
import { APP_INTERCEPTOR, NestFactory } from '@nestjs/core';
import type { CustomTransportStrategy } from '@nestjs/microservices';
import { Hooks, Locked, lockModules, logger, note } from './common.js';

export interface Order {
  readonly id: string;
}

export const LockedOrder = (once = 'bill'): MethodDecorator => Locked('order:{0.id}', { once, rememberFor: '1d' });

/** Shows each delivery, also one that doesn't reach its handler. */
const arrivals = {
  intercept(context: ExecutionContext, next: CallHandler) {
    note(`received ${context.getArgByIndex<Order>(0).id}`);
    return next.handle();
  },
};

export async function consume(metadata: ModuleMetadata, strategy?: CustomTransportStrategy): Promise<void> {
  @Module({
    imports: [...lockModules, ...(metadata.imports ?? [])],
    controllers: metadata.controllers,
    providers: [Hooks, { provide: APP_INTERCEPTOR, useValue: arrivals }, ...(metadata.providers ?? [])],
  })
  class AppModule {}

  if (strategy)
    await (await NestFactory.createMicroservice(AppModule, { strategy, logger })).enableShutdownHooks().listen();
  else (await NestFactory.createApplicationContext(AppModule, { logger })).enableShutdownHooks();
  note('ready');
}
