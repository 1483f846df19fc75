import { afterAll, beforeAll, describe, expect, it, jest } from '@jest/globals';
import type { Type } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import type { Redis } from 'ioredis';
import { DistributedLockModule } from 'nestjs-fenced-lock';
import { once } from 'node:events';
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';
import { setTimeout } from 'node:timers/promises';
import { PostgresFixture } from '../../stores/fencing/postgres-fixture.js';
import { RedisServer } from '../../support/servers/redis-server.js';
import { cleanup } from './cleanup.js';
import { codeBlocks } from './markdown.js';
import { Snippets } from './snippets.js';

const snippets = new Snippets('docs/reuse.md');
beforeAll(() => snippets.write());
afterAll(() => snippets.remove());

describe('The guide to reusing a result, on two instances', () => {
  const afterwards = cleanup();

  async function startRedis(): Promise<RedisServer> {
    const redis = await RedisServer.start();
    afterwards(() => redis.stop());
    return redis;
  }

  async function startInstance<Service>(name: string, redis: RedisServer): Promise<Service> {
    const { [name]: service } = await snippets.claim(`class ${name}`).load<Record<string, Type<Service>>>();
    const module = await Test.createTestingModule({
      imports: [DistributedLockModule.forRoot({ nodes: [redis.url], nodeTimeout: '20s' })],
      providers: [service!],
    }).compile();
    afterwards(() => module.close());
    module.useLogger(false);
    await module.init();
    return module.get(service!);
  }

  /** Starts a provider that accepts each refresh token once. Returns the tokens that it receives. */
  async function startProvider(): Promise<string[]> {
    const received: string[] = [];
    const answer = async (request: IncomingMessage, response: ServerResponse): Promise<void> => {
      const token = new URLSearchParams(await text(request)).get('refresh_token')!;
      response.statusCode = received.includes(token) ? 400 : 200;
      const number = received.push(token);
      await setTimeout(100);
      response.end(
        JSON.stringify({ access_token: `access ${number}`, refresh_token: `refresh ${number}`, expires_in: 3600 }),
      );
    };
    const provider = createServer((request, response) => void answer(request, response));
    await once(provider.listen(0, '127.0.0.1'), 'listening');
    afterwards(() => provider[Symbol.asyncDispose]());
    process.env.TOKEN_URL = `http://127.0.0.1:${(provider.address() as AddressInfo).port}`;
    return received;
  }

  it('renews a token once for 50 callers, and returns it while the lock store is down', async () => {
    const [database, redis, received] = await Promise.all([PostgresFixture.start(), startRedis(), startProvider()]);
    afterwards(() => database.stop());
    process.env.DATABASE_URL = database.server.url;
    await database.pool.query(codeBlocks(snippets.text, 'sql')[0]!.code);
    await database.pool.query(`INSERT INTO oauth_tokens VALUES ('ada', 'access 0', 'refresh 0', now())`);
    type Service = { accessToken(id: string): Promise<string> };
    const services = [
      await startInstance<Service>('TokensService', redis),
      await startInstance<Service>('TokensService', redis),
    ];
    const burst = async (): Promise<string[]> => [
      ...new Set(
        await Promise.all(Array.from({ length: 50 }, (_, number) => services[number % 2]!.accessToken('ada'))),
      ),
    ];

    expect(await burst()).toEqual(['access 1']);
    await database.pool.query('UPDATE oauth_tokens SET expires_at = now()');
    expect(await burst()).toEqual(['access 2']);
    await redis.kill();
    expect(await burst()).toEqual(['access 2']);
    expect(received).toEqual(['refresh 0', 'refresh 1']);
    await expect(services[0]!.accessToken('bob')).rejects.toMatchObject({ status: 404 });
  });

  it('fills a cache once, and again after its entry is deleted', async () => {
    const redis = await startRedis();
    process.env.CACHE_URL = `redis://127.0.0.1:${redis.port}`;
    type Service = { cache: Redis; report(month: string, build: () => Promise<string>): Promise<string> };
    const services = [
      await startInstance<Service>('ReportsService', redis),
      await startInstance<Service>('ReportsService', redis),
    ];
    const build = jest.fn(() => setTimeout(100, 'report'));
    for (const builds of [1, 2]) {
      const reports = await Promise.all(
        Array.from({ length: 200 }, (_, number) => services[number % 2]!.report('may', build)),
      );
      expect(new Set(reports)).toEqual(new Set(['report']));
      expect(build).toHaveBeenCalledTimes(builds);
      await services[0]!.cache.del('report:may');
    }
  });
});
