import 'reflect-metadata';
import { Controller, Get, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Redis } from 'ioredis';
import { once } from 'node:events';

// One application, with or without this package. Arguments: `locked` or `plain`, and the URL of Redis.
const [variant, url] = process.argv.slice(2);
const locks = variant === 'locked' ? await import('nestjs-fenced-lock') : undefined;
const Lock = (locks?.WithLock('report') ?? (() => undefined)) as MethodDecorator;
const redis = new Redis(url!);

@Controller()
class Reports {
  @Get()
  @Lock
  async report(): Promise<string> {
    const mayEnd = once(process, 'message');
    process.send!('working');
    await mayEnd;
    return 'done';
  }
}

@Module({
  imports: locks ? [locks.DistributedLockModule.forRoot({ nodes: [redis], nodeTimeout: '20s' })] : [],
  controllers: [Reports],
})
class AppModule {
  async onApplicationShutdown(): Promise<void> {
    await Promise.all([once(redis, 'end'), redis.quit()]);
  }
}

const app = await NestFactory.create(AppModule, { logger: ['error', 'warn'] });
await app.enableShutdownHooks().listen(0, '127.0.0.1');
// This listener runs after that of Nest, which has then begun to close the application.
process.once('SIGTERM', () => process.send!('closing'));
// Without `process.exit()`, a timer or a connection that is left would keep the process alive.
process.on('message', (message) => {
  if (message === 'close') void app.close().then(() => process.channel!.unref());
});
const ports = process.getActiveResourcesInfo().filter((resource) => resource === 'TCPServerWrap').length;
process.send!({ url: await app.getUrl(), ports });
