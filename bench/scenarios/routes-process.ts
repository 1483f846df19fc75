/**
 * An application of the scenarios `routes`. Argument: ApplicationSettings as JSON. It sends its port, and answers each
 * message with its CPU time in µs.
 */
import 'reflect-metadata';
import type { AddressInfo } from 'node:net';
import { Controller, Param, Post, type DynamicModule } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { ExpressAdapter } from '@nestjs/platform-express';
import { FastifyAdapter } from '@nestjs/platform-fastify';
import { DECORATED, findContender } from '../contenders.js';
import { KEY_PREFIX, type LockClient } from '../contenders/contender.js';
import { redisOptions, thisBuild } from '../contenders/fenced-lock.js';
import type { ApplicationSettings } from './routes.js';

const { platform, contenderId, urls } = JSON.parse(process.argv[2]!) as ApplicationSettings;

@Controller()
class FreeRoute {
  @Post('free/:id')
  async read(@Param('id') id: string): Promise<object> {
    return { id };
  }
}

function withDecorator(): Omit<DynamicModule, 'module'> {
  @Controller()
  class LockedRoute {
    @Post('locked/:id')
    @thisBuild.WithLock(`${KEY_PREFIX}{0}`)
    async pay(@Param('id') id: string): Promise<object> {
      return { id };
    }
  }
  const imports = [thisBuild.DistributedLockModule.forRoot(redisOptions({ urls }))];
  return { imports, controllers: [FreeRoute, LockedRoute] };
}

function withClient(client: LockClient): Omit<DynamicModule, 'module'> {
  @Controller()
  class LockedRoute {
    @Post('locked/:id')
    async pay(@Param('id') id: string): Promise<object> {
      await client.lock(`${KEY_PREFIX}${id}`);
      return { id };
    }
  }
  return { controllers: [FreeRoute, LockedRoute] };
}

class ApplicationModule {}

const parts =
  contenderId === DECORATED.id
    ? withDecorator()
    : withClient(await findContender(contenderId).open({ urls, waits: false }));
const adapter = platform === 'Express' ? new ExpressAdapter() : new FastifyAdapter();
const app = await NestFactory.create({ module: ApplicationModule, ...parts }, adapter, { logger: ['warn', 'error'] });
await app.listen(0, '127.0.0.1');
process.once('disconnect', () => process.exit(1));
process.on('message', () => {
  const { user, system } = process.cpuUsage();
  process.send!(user + system);
});
process.send!((app.getHttpServer().address() as AddressInfo).port);
