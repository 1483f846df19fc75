import { describe, expect, it } from '@jest/globals';
import { Controller } from '@nestjs/common';
import { ClientProxyFactory, MessagePattern, Transport, type ClientOptions } from '@nestjs/microservices';
import { Test } from '@nestjs/testing';
import { DistributedLockModule, LockManager, MemoryStore, WithLock } from 'nestjs-fenced-lock';
import { randomUUID } from 'node:crypto';
import { firstValueFrom, timeout } from 'rxjs';
import { onTestFinished } from '../../support/on-test-finished.js';

@Controller()
class Prices {
  @MessagePattern('plain')
  async plain(): Promise<number> {
    return 7;
  }

  @MessagePattern('locked')
  @WithLock('prices')
  async locked(): Promise<number> {
    return 7;
  }
}

/** These tests share the brokers of another file, because their start takes long. */
export function describeShutdowns(urls: () => { rabbitMqUrl: string; natsUrl: string }): void {
  const TRANSPORTS = {
    RabbitMQ: (queue: string) => ({ transport: Transport.RMQ, options: { urls: [urls().rabbitMqUrl], queue } }),
    NATS: (queue: string) => ({ transport: Transport.NATS, options: { servers: [urls().natsUrl], queue } }),
  } satisfies Record<string, (queue: string) => ClientOptions>;

  describe.each(['RabbitMQ', 'NATS'] as const)('During a shutdown, a server of %s', (name) => {
    it.each(['plain', 'locked'])('answers the %s requests of a job of its own instance', async (pattern) => {
      const imports = [DistributedLockModule.forRoot({ store: new MemoryStore(), shutdownTimeout: '10m' })];
      const module = await Test.createTestingModule({ imports, controllers: [Prices] }).compile();
      const transport = TRANSPORTS[name](randomUUID());
      const app = module.createNestApplication({ logger: false });
      app.connectMicroservice(transport);
      await (await app.init()).startAllMicroservices();
      const client = ClientProxyFactory.create(transport);
      onTestFinished(() => client.close());
      const ask = () => firstValueFrom(client.send<number>(pattern, {}).pipe(timeout(30_000)));
      await ask();

      let closed: Promise<void> | undefined;
      onTestFinished(() => closed);
      const answers = await app.get(LockManager).withLock('job', async () => {
        closed = app.close();
        return [await ask(), await ask(), await ask()];
      });
      expect(answers).toEqual([7, 7, 7]);
    });
  });
}
