import { expect, it } from '@jest/globals';
import { Injectable, Module } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { NestjsLocksStoreModule } from 'nestjs-fenced-lock/nestjs-locks';
import { onTestFinished } from '../support/on-test-finished.js';
import { RedisServer } from '../support/servers/redis-server.js';

@Injectable()
class LocksStorage {
  registerSource(): void {}
}

@Module({ providers: [LocksStorage], exports: [LocksStorage] })
class LocksModule {}

it('The store for @nestjs/locks refuses a Redis that evicts keys', async () => {
  const server = await RedisServer.start({ args: ['--maxmemory', '100mb', '--maxmemory-policy', 'allkeys-lru'] });
  onTestFinished(() => server.stop());
  const options = { storage: LocksStorage, imports: [LocksModule], useFactory: () => ({ nodes: [server.url] }) };
  const module = Test.createTestingModule({ imports: [NestjsLocksStoreModule.forRootAsync(options)] });
  await expect(module.compile().then((app) => app.close())).rejects.toThrow('`allowEviction: true`');
});
