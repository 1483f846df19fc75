/** An application of the scenario `routes`. It sends its port, and answers each message with its CPU time in µs. */
import 'reflect-metadata';
import { Controller, Get, Module, Post } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import type { AddressInfo } from 'node:net';
import type { Build } from '../contenders/fenced-lock.js';
import type { Variant } from './routes.js';

const variant = process.argv[2] as Variant;
const build =
  variant === 'without'
    ? undefined
    : ((await import(new URL('../../dist/esm/index.js', import.meta.url).href)) as Build);
const Lock = (build?.WithLock('order') ?? (() => undefined)) as MethodDecorator;

@Controller()
class Orders {
  @Get()
  async list(): Promise<object> {
    return { orders: [] };
  }

  @Post()
  @Lock
  async pay(): Promise<void> {}
}

@Module({
  imports: build ? [build.DistributedLockModule.forRoot({ store: new build.MemoryStore() })] : [],
  controllers: [Orders],
})
class ApplicationModule {}

const app = await NestFactory.create(ApplicationModule, { logger: ['warn', 'error'] });
await app.listen(0, '127.0.0.1');
if (variant === 'after') await app.get(Orders).pay();
process.once('disconnect', () => process.exit(1));
process.on('message', () => {
  const { user, system } = process.cpuUsage();
  process.send!(user + system);
});
process.send!((app.getHttpServer().address() as AddressInfo).port);
