import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { BullModule, getQueueToken, Process, Processor } from '@nestjs/bull';
import type { INestApplicationContext } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import type { DoneCallback, Job, Queue } from 'bull';
import { DistributedLockModule, FencingToken, LockManager, MemoryStore, WithLock } from 'nestjs-fenced-lock';
import { RedisServer } from '../support/servers/redis-server.js';

@Processor('bills')
class Bills {
  @Process('plain')
  @WithLock('plain')
  async plain(_job: Job): Promise<unknown> {
    return LockManager.current()?.key;
  }

  @Process('inner')
  async withoutLock(_job: Job): Promise<string> {
    return this.inner();
  }

  @Process('later')
  laterWithoutLock(_job: Job, done: DoneCallback): void {
    setImmediate(() => void this.later().then((result) => done(null, result), done));
  }

  @WithLock('later')
  async later(): Promise<string> {
    return 'later';
  }

  @WithLock('inner')
  async inner(): Promise<string> {
    return 'inner';
  }

  @Process('second')
  @WithLock('second')
  async second(_job: Job, @FencingToken() token: number): Promise<string> {
    return typeof token;
  }

  @WithLock('third')
  @Process('third')
  async third(_job: Job, _unused: unknown, @FencingToken() token: number): Promise<string> {
    return typeof token;
  }

  @Process('callback')
  @WithLock('callback', { once: 'bill {0.data.id}', rememberFor: '1d' })
  async callback({ data }: Job, done: DoneCallback): Promise<void> {
    const lock = LockManager.current()!;
    setImmediate(() => done(data.fails ? new Error('Declined.') : null, `held: ${lock.held}`));
  }
}

describe('A locked processor of @nestjs/bull', () => {
  const store = new MemoryStore();
  const warnings: unknown[] = [];
  let redis: RedisServer;
  let app: INestApplicationContext;

  beforeAll(async () => {
    redis = await RedisServer.start();
    const queue = BullModule.registerQueue({ name: 'bills', redis: { host: '127.0.0.1', port: redis.port } });
    const imports = [queue, DistributedLockModule.forRoot({ store })];
    app = await Test.createTestingModule({ imports, providers: [Bills] }).compile();
    const warn = (message: unknown): void => void warnings.push(message);
    app.useLogger({ log: () => {}, warn, error: warn });
    await app.init();
  });
  afterAll(async () => {
    await app.close();
    await redis.stop();
  });

  async function run(name: string, data: object = {}): Promise<unknown> {
    return (await app.get<Queue>(getQueueToken('bills')).add(name, data)).finished();
  }

  it('starts without a warning', () => {
    expect(warnings).toEqual([]);
  });

  it.each([
    ['plain', 'plain'],
    ['second', 'number'],
    ['third', 'number'],
  ])('completes its job with its result: %s', async (name, result) => {
    await expect(run(name)).resolves.toBe(result);
  });

  it.each(['plain', 'second', 'callback', 'inner', 'later'])('waits while the key is busy: %s', async (name) => {
    const lock = await new LockManager(store).acquire(name);
    const waiting = new Promise((resolve) => app.get(LockManager).on('waiting', resolve));
    const finished = run(name, { id: 1 });
    await waiting;
    await lock.release();
    await expect(finished).resolves.toEqual(expect.any(String));
  });

  it('keeps its lock until it calls back, and that outcome decides whether the work is done', async () => {
    await expect(run('callback', { id: 2, fails: true })).rejects.toThrow('Declined.');
    await expect(run('callback', { id: 2 })).resolves.toBe('held: true');
    expect(await run('callback', { id: 2 })).toBeFalsy();
  });
});
