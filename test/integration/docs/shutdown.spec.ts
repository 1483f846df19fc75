import { describe, expect, it, jest } from '@jest/globals';
import { Controller, Get, type Type } from '@nestjs/common';
import { Cron } from '@nestjs/schedule';
import { Test } from '@nestjs/testing';
import {
  DistributedLockModule,
  LockManager,
  LockSignal,
  MemoryStore,
  WithLock,
  type LockDefaults,
} from 'nestjs-fenced-lock';
import { ManualRuntime } from 'nestjs-fenced-lock/testing';
import { DEFAULT_TIMEOUT_MS } from '../../../lib/nest/lifecycle/application-shutdown.js';
import { jobClass, pass, setUpApplications, sleep } from '../../support/locks/job-application.js';
import { codeBlocks } from './markdown.js';
import { Snippets } from './snippets.js';

it('The page on shutdowns shows the log line for a method that stops after six seconds and frees its key', async () => {
  const snippets = new Snippets('docs/shutdown.md');
  const runtime = new ManualRuntime();
  const store = new MemoryStore(runtime);
  const log = { info: jest.fn(), warn: jest.fn() };
  const locks = new LockManager(store, { log }, runtime);
  const sendTo = jest.fn((_address: string) => new Promise<void>((resolve) => runtime.timers.start(resolve, 3100)));

  const sending = locks
    .withLock('newsletter', async (lock) => {
      for (const address of ['a', 'b', 'c']) {
        lock.assertHeld();
        await sendTo(address);
      }
    })
    .catch((error: unknown) => error);
  await runtime.advance(0);
  const closing = locks.shutdown(DEFAULT_TIMEOUT_MS);
  await runtime.advance(6500);
  await closing;

  expect(log.info).toHaveBeenCalledWith(codeBlocks(snippets.text, 'text')[0]!.code.trim());
  expect(sendTo.mock.calls).toEqual([['a'], ['b']]);
  expect(await sending).toMatchObject({ code: 'LOCK_LOST', reason: 'shutdown' });
  expect(await store.inspect('newsletter')).toEqual({ locked: false });
});

it('With `return503OnClosing`, a shutdown refuses new requests while it waits for a locked one', async () => {
  let finish!: () => void;
  let onStart!: () => void;
  const started = new Promise<void>((resolve) => (onStart = resolve));
  @Controller()
  class Webhooks {
    @Get()
    @WithLock('payment')
    async receive() {
      onStart();
      await new Promise<void>((resolve) => (finish = resolve));
    }
  }
  const imports = [DistributedLockModule.forRoot({ store: new MemoryStore() })];
  const module = await Test.createTestingModule({ imports, controllers: [Webhooks] }).compile();
  const app = module.createNestApplication({ return503OnClosing: true });
  await app.listen(0, '127.0.0.1');
  const url = await app.getUrl();

  const open = fetch(url);
  await started;
  const closed = app.close();
  const late = await fetch(url);
  finish();
  await closed;

  expect([(await open).status, late.status, late.headers.get('connection')]).toEqual([200, 503, 'close']);
});

describe('After a restart during a long run, as in watch mode, the scheduled job pauses', () => {
  const world = setUpApplications();
  const jobWith = (body: (signal: AbortSignal) => unknown): Type =>
    jobClass('Sync.run', [Cron('* * * * * *'), WithLock('sync')], body, [LockSignal()]);

  async function checkSignalForAMinute(signal: AbortSignal): Promise<void> {
    for (let step = 0; step < 600 && !signal.aborted; step++) await sleep(100);
  }

  it.each<{ how: string; hasHooks: boolean; defaults: LockDefaults; seconds: number }>([
    { how: 'after a kill', hasHooks: false, defaults: { ttl: '30s' }, seconds: 30 },
    { how: 'with a short ttl', hasHooks: false, defaults: { ttl: '5s' }, seconds: 5 },
    { how: 'with hooks, only until the old run has stopped', hasHooks: true, defaults: { ttl: '30s' }, seconds: 7 },
  ])('for about $seconds s $how', async ({ hasHooks, defaults, seconds }) => {
    const options = { defaults, shutdownTimeout: DEFAULT_TIMEOUT_MS / 1000 };
    const old = await world.start(jobWith(checkSignalForAMinute), options);
    await pass(1100);
    const closed = hasHooks ? old.app.close() : old.crash();
    const run = jest.fn();
    await world.start(jobWith(run), options);
    await pass((seconds - 2) * 1000);
    expect(run).not.toHaveBeenCalled();
    await Promise.all([closed, pass(3000)]);
    expect(run).toHaveBeenCalled();
  });
});
