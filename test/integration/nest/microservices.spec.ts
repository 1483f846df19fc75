import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { Catch, Controller, UseFilters, type INestApplication } from '@nestjs/common';
import {
  ClientProxyFactory,
  EventPattern,
  MessagePattern,
  Payload,
  Transport,
  type ClientProxy,
  type MicroserviceOptions,
} from '@nestjs/microservices';
import { Test } from '@nestjs/testing';
import { setTimeout as sleep } from 'node:timers/promises';
import { EMPTY, firstValueFrom, from, lastValueFrom, toArray, Observable } from 'rxjs';
import {
  DistributedLockModule,
  FencingToken,
  LockBusyError,
  LockManager,
  MemoryStore,
  WithLock,
} from 'nestjs-fenced-lock';
import { deferred, type Deferred } from './deferred.js';
import { freePort } from './free-port.js';
import { until } from './route-application.js';

let handled: Deferred<unknown[]>;

@Controller()
class Accounts {
  @MessagePattern('credit')
  @WithLock('account:{0.id}')
  async credit(@Payload() command: { id: string }, @FencingToken() token?: number): Promise<unknown> {
    return { id: command.id, token: typeof token };
  }

  @WithLock('account:{1.id}')
  @MessagePattern('debit')
  async debit(@FencingToken() token: number, @Payload() command: { id: string }): Promise<unknown> {
    return { id: command.id, token: typeof token };
  }

  @MessagePattern('bare')
  @WithLock('account:{0.id}')
  async bare(command: { id: string }): Promise<string> {
    return command.id;
  }

  @MessagePattern('history')
  @WithLock('account:{0.id}')
  history(@Payload() command: { id: string }): Observable<string> {
    return from([command.id, LockManager.current()?.key ?? 'none']);
  }

  @EventPattern('closed')
  @WithLock('account:{0.id}')
  // Nest types further parameters of event handlers as unknown.
  async closed(@Payload() event: { id: string }, @FencingToken() token?: any): Promise<void> {
    handled.resolve([event.id, token]);
  }
}

@Catch(LockBusyError)
class RetryElsewhere {
  catch(): unknown {
    return EMPTY;
  }
}

@Controller()
class Orders {
  static started = deferred();
  static mayEnd = deferred();

  constructor(private readonly locks: LockManager) {}

  @EventPattern('ordered')
  @WithLock('order', { wait: 0 })
  async bill(_order: unknown): Promise<void> {}

  @EventPattern('ordered')
  @WithLock('order', { onBusy: 'skip' })
  async refresh(_order: unknown): Promise<void> {}

  @EventPattern('shipped')
  async ship(_order: unknown): Promise<void> {
    await this.locks.withLock('order', { wait: 0 }, () => undefined);
  }

  @EventPattern('paid')
  @WithLock('order')
  async pay(_order: unknown): Promise<void> {}

  @EventPattern('packed')
  async pack(_order: unknown): Promise<void> {
    await this.locks.withLock('order', () => undefined);
  }

  @MessagePattern('cancel')
  @WithLock('order', { wait: 0 })
  async cancel(_order: unknown): Promise<void> {}

  @EventPattern('returned')
  @UseFilters(RetryElsewhere)
  @WithLock('order', { wait: 0 })
  async refund(_order: unknown): Promise<void> {}

  /** The answer comes some time after the release. */
  @MessagePattern('charge')
  async charge(): Promise<string> {
    await this.locks.withLock('charge', () => {
      Orders.started.resolve();
      return Orders.mayEnd.promise;
    });
    await sleep(20);
    return 'charged';
  }
}

@Controller()
class Careless {
  @MessagePattern('careless')
  @WithLock('careless')
  async careless(@FencingToken() token?: number): Promise<unknown> {
    return token;
  }
}

describe('Message and event handlers', () => {
  const store = new MemoryStore();
  let app: INestApplication;
  let client: ClientProxy;

  beforeAll(async () => {
    const module = await Test.createTestingModule({
      imports: [DistributedLockModule.forRoot({ store })],
      controllers: [Accounts],
    }).compile();
    app = module.createNestApplication({ logger: false });
    const options = { host: '127.0.0.1', port: await freePort() };
    app.connectMicroservice<MicroserviceOptions>({ transport: Transport.TCP, options });
    await app.startAllMicroservices();
    client = ClientProxyFactory.create({ transport: Transport.TCP, options });
    await client.connect();
  });

  afterAll(async () => {
    client.close();
    await app.close();
  });

  const ask = <T = unknown>(pattern: string, payload: object = { id: '7' }): Observable<T> =>
    client.send<T>(pattern, payload);

  it.each(['credit', 'debit'])('run %s under the lock, and get the token beside the payload', async (pattern) => {
    await expect(firstValueFrom(ask(pattern))).resolves.toEqual({ id: '7', token: 'number' });
  });

  it('get their payload if no parameter has a decorator', async () => {
    await expect(firstValueFrom(ask('bare'))).resolves.toBe('7');
  });

  it('send every value of an Observable', async () => {
    await expect(lastValueFrom(ask('history').pipe(toArray()))).resolves.toEqual(['7', 'account:7']);
    await expect(app.get(LockManager).isLocked('account:7')).resolves.toBe(false);
  });

  it('run events under the lock', async () => {
    handled = deferred();
    await lastValueFrom(client.emit('closed', { id: '7' }), { defaultValue: undefined });
    await expect(handled.promise).resolves.toEqual(['7', expect.any(Number)]);
  });

  it('respond with an error without internal data while the key is busy', async () => {
    await using _ = await new LockManager(store).acquire('account:7');
    for (const pattern of ['credit', 'history']) {
      const error: unknown = await lastValueFrom(ask(pattern)).catch((reason: unknown) => reason);
      expect(error).toMatchObject({ status: 'error', message: expect.stringContaining('Try again later') });
      expect(JSON.stringify(error)).not.toContain('account');
    }
  });

  it.each(['credit', 'debit', 'bare', 'history'])(
    'respond to %s with the name of a missing field that the key needs',
    async (pattern) => {
      await expect(lastValueFrom(ask(pattern, {}))).rejects.toEqual({ status: 'error', message: 'id is missing.' });
    },
  );

  it('are refused at startup if a lock parameter is at the position of the payload', async () => {
    const module = await Test.createTestingModule({
      imports: [DistributedLockModule.forRoot({ store: new MemoryStore() })],
      controllers: [Careless],
    }).compile();
    await expect(module.init()).rejects.toThrow(/Careless\.careless.*@Payload\(\)/);
  });
});

describe('A microservice', () => {
  async function start() {
    const module = await Test.createTestingModule({
      imports: [DistributedLockModule.forRoot({ store: new MemoryStore() })],
      controllers: [Orders],
    }).compile();
    const tcp = { transport: Transport.TCP, options: { host: '127.0.0.1', port: await freePort() } } as const;
    const app = module.createNestMicroservice<MicroserviceOptions>(tcp);
    await app.listen();
    [Orders.started, Orders.mayEnd] = [deferred(), deferred()];
    return { app, client: ClientProxyFactory.create(tcp) };
  }

  it.each(['paid', 'packed'])(
    'lets the event %s wait for its key, because TCP delivers it only once',
    async (pattern) => {
      const { app, client } = await start();
      const locks = app.get(LockManager);
      const lock = await locks.acquire('order');
      const counts = { waiting: 0, granted: 0 };
      for (const event of ['waiting', 'granted'] as const) locks.on(event, () => void counts[event]++);
      for (let count = 0; count < 6; count++) client.emit(pattern, {});
      await until(() => counts.waiting >= 6);
      expect(counts).toEqual({ waiting: 6, granted: 0 });
      await lock.release();
      await until(() => counts.granted === 6);
      await client.close();
      await app.close();
    },
  );

  it("logs and counts each event that a handler drops, unless it has `onBusy: 'skip'`", async () => {
    const { app, client } = await start();
    const lines: string[] = [];
    const allDropped = deferred();
    const note = (level: string) => (message: unknown) => {
      if (!/^Dropped an event/.test(String(message))) return;
      if (lines.push(`${level}: ${String(message).split('. ')[0]}`) === 4) allDropped.resolve();
    };
    app.useLogger({ log: () => {}, error: note('error'), warn: note('warn'), debug: note('debug') });
    const lock = await app.get(LockManager).acquire('order');
    for (const pattern of ['ordered', 'ordered', 'shipped', 'shipped']) client.emit(pattern, {});
    await allDropped.promise;
    await lock.release();
    await client.close();
    await app.close();
    expect(lines.sort()).toEqual([
      'error: Dropped an event for Orders.bill (1 so far)',
      'error: Dropped an event for Orders.bill (2 so far)',
      'error: Dropped an event for the handler of "shipped" (1 so far)',
      'error: Dropped an event for the handler of "shipped" (2 so far)',
    ]);
  });

  it('logs a refused message only if no sender waits for it and no filter takes it', async () => {
    const { app, client } = await start();
    const warning = deferred<string>();
    const error = (line: unknown): unknown => String(line).startsWith('Dropped') && warning.resolve(String(line));
    app.useLogger({ log: () => {}, warn: () => {}, error });
    const lock = await app.get(LockManager).acquire('order');
    client.emit('returned', {});
    for (const pattern of ['cancel', 'shipped']) {
      await expect(firstValueFrom(client.send(pattern, {}))).rejects.toMatchObject({ status: 'error' });
    }
    const early = await Promise.race([warning.promise, Promise.resolve('none')]);
    client.emit('cancel', {});
    expect([early, await warning.promise]).toEqual(['none', expect.stringContaining('for Orders.cancel ')]);
    await lock.release();
    await client.close();
    await app.close();
  });

  it('answers a message that has used a lock before it closes', async () => {
    const { app, client } = await start();
    app.useLogger(false);
    const answer = firstValueFrom(client.send('charge', {}));
    await Orders.started.promise;
    const closed = app.close();
    Orders.mayEnd.resolve();
    await expect(answer).resolves.toBe('charged');
    await closed;
    await client.close();
  });
});
