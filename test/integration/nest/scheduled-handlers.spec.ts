import { afterAll, afterEach, beforeAll, describe, expect, it } from '@jest/globals';
import { Processor } from '@nestjs/bullmq';
import { Controller, Post, type INestApplication } from '@nestjs/common';
import { AbstractGraphQLDriver, GraphQLModule, GraphQLSchemaHost, Query, Resolver } from '@nestjs/graphql';
import { ClientProxyFactory, MessagePattern, Transport, type ClientProxy } from '@nestjs/microservices';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import { Test } from '@nestjs/testing';
import { graphql } from 'graphql';
import { DistributedLockModule, LockManager, MemoryStore, WithLock } from 'nestjs-fenced-lock';
import { FaultyStore } from 'nestjs-fenced-lock/testing';
import { firstValueFrom } from 'rxjs';
import { freePort } from './free-port.js';

const NEVER = { disabled: true };

@Controller()
class SyncController {
  @Post('sync')
  @Cron('0 3 1 1 *', NEVER)
  @WithLock('sync')
  async route(): Promise<string> {
    return 'synced';
  }

  @WithLock('sync')
  @Cron('0 3 2 1 *', NEVER)
  @MessagePattern('sync')
  async message(): Promise<string> {
    return 'synced';
  }
}

@Resolver()
class SyncResolver {
  @Query(() => String, { nullable: true })
  @Cron('0 3 3 1 *', NEVER)
  @WithLock('sync')
  async sync(): Promise<string> {
    return 'synced';
  }
}

@Processor('sync')
class SyncProcessor {
  @Cron('0 3 4 1 *', NEVER)
  @WithLock('sync')
  async process(_job?: object): Promise<void> {}
}

class SchemaOnly extends AbstractGraphQLDriver {
  async start(): Promise<void> {}
  async stop(): Promise<void> {}
}

describe('A scheduled method that is also a handler', () => {
  const memory = new MemoryStore();
  const store = new FaultyStore(memory);
  const elsewhere = new LockManager(memory);
  let app: INestApplication;
  let client: ClientProxy;

  beforeAll(async () => {
    const module = await Test.createTestingModule({
      imports: [
        ScheduleModule.forRoot(),
        GraphQLModule.forRoot({ driver: SchemaOnly, autoSchemaFile: true }),
        DistributedLockModule.forRoot({ store }),
      ],
      controllers: [SyncController],
      providers: [SyncResolver, SyncProcessor],
    }).compile();
    const tcp = { transport: Transport.TCP, options: { host: '127.0.0.1', port: await freePort() } } as const;
    app = module.createNestApplication({ logger: false });
    app.connectMicroservice(tcp);
    await app.listen(0, '127.0.0.1');
    await app.startAllMicroservices();
    client = ClientProxyFactory.create(tcp);
  });

  afterEach(() => store.heal());

  afterAll(async () => {
    await client.close();
    await app.close();
  });

  const post = async () => fetch(`${await app.getUrl()}/sync`, { method: 'POST' });

  it('runs for a request', async () => {
    const response = await post();
    expect([response.status, await response.text()]).toEqual([201, 'synced']);
  });

  it('gives each kind of client an error while its key is taken', async () => {
    await using _ = await elsewhere.acquire('sync');
    expect((await post()).status).toBe(409);
    await expect(firstValueFrom(client.send('sync', {}))).rejects.toMatchObject({
      message: expect.stringContaining('in use'),
    });
    const { errors } = await graphql({
      schema: app.get(GraphQLSchemaHost).schema,
      source: '{ sync }',
      contextValue: {},
    });
    expect(errors?.[0]?.extensions['code']).toBe('LOCK_BUSY');
    await expect(app.get(SyncProcessor).process({ id: 1 })).rejects.toMatchObject({ code: 'LOCK_BUSY' });
  });

  it('responds with 503 while the store is unavailable', async () => {
    store.fail('acquire', 'reject');
    expect((await post()).status).toBe(503);
  });

  it('gives that error to the calls of the application too', async () => {
    await using _ = await elsewhere.acquire('sync');
    const controller = app.get(SyncController);
    const calls = [
      controller.route(),
      controller.message(),
      app.get(SyncResolver).sync(),
      app.get(SyncProcessor).process(),
    ];
    expect(await Promise.allSettled(calls)).toMatchObject(calls.map(() => ({ reason: { code: 'LOCK_BUSY' } })));
  });
});
