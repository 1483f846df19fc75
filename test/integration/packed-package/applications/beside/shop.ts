import { Controller, Get, Injectable, Module, Param, type INestApplication, type ModuleMetadata } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Hooks, Locked, lockModules, logger, note, settings, work } from './common.js';

/** A package for traces or logs. */
export interface Observer extends Pick<ModuleMetadata, 'imports' | 'providers'> {
  /** Runs the work in a span with this name, or logs the name. */
  record(name: string, work: () => Promise<void>, app: INestApplication): Promise<void>;
  /** The package's own decorator for methods. */
  readonly Traced?: () => MethodDecorator;
}

export async function serve({ imports = [], providers = [], record, Traced = () => () => undefined }: Observer) {
  @Injectable()
  class Billing {
    @Traced()
    @Locked('customer:{0}', { wait: '1m' })
    async bill(_customer: string, id: string): Promise<void> {
      await record(`bill ${id}`, () => work(id), app);
    }
  }

  @Controller()
  class Orders {
    constructor(private readonly billing: Billing) {}

    @Get('service/:customer/:id')
    async throughService(@Param('customer') customer: string, @Param('id') id: string): Promise<string> {
      await this.billing.bill(customer, id);
      await record(`receipt ${id}`, async () => {}, app);
      return `billed ${id}`;
    }

    @Get('route/:customer/:id')
    @Locked('customer:{0}', { wait: '1m' })
    @Traced()
    async waiting(@Param('customer') _customer: string, @Param('id') id: string): Promise<string> {
      await record(`bill ${id}`, () => work(id), app);
      return `billed ${id}`;
    }

    @Get('once/:id')
    @Locked('order:{0}', { once: 'bill', rememberFor: '1d' })
    async once(@Param('id') id: string): Promise<string> {
      await record(`bill ${id}`, () => work(id), app);
      return `billed ${id}`;
    }
  }

  @Module({ imports: [...imports, ...lockModules], controllers: [Orders], providers: [Billing, Hooks, ...providers] })
  class AppModule {}

  const app = await NestFactory.create(AppModule, { logger });
  app.use((request: { url: string }, _response: unknown, next: () => void) => {
    note(`received ${request.url}`);
    next();
  });
  await app.enableShutdownHooks().listen(settings.port, '127.0.0.1');
  note('ready');
}
