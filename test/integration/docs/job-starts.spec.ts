import { afterAll, beforeAll, expect, it, jest } from '@jest/globals';
import { Logger, type ModuleMetadata, type Type } from '@nestjs/common';
import { ScheduleModule } from '@nestjs/schedule';
import { Test } from '@nestjs/testing';
import { DistributedLockModule, LockManager, MemoryStore, type LockDefaults, type LockStore } from 'nestjs-fenced-lock';
import { FaultyStore } from 'nestjs-fenced-lock/testing';
import { eventually } from '../../support/eventually.js';
import { onTestFinished } from '../../support/on-test-finished.js';
import { Snippets } from './snippets.js';

const snippets = new Snippets('docs/scheduled-jobs.md');

beforeAll(() => snippets.write());
afterAll(() => snippets.remove());

function compile(store: LockStore, classes: ModuleMetadata, defaults: LockDefaults = {}) {
  const imports = [ScheduleModule.forRoot(), DistributedLockModule.forRoot({ store, defaults })];
  return Test.createTestingModule({ imports, ...classes }).compile();
}

it('The page on scheduled jobs shows a route that runs a job now', async () => {
  const { CleanupController } = await snippets.claim('class CleanupController').load<any>();
  const { CleanupService } = await snippets.claim('class CleanupService').load<any>();
  using log = jest.spyOn(console, 'log').mockReturnValue();
  const classes = { controllers: [CleanupController], providers: [CleanupService] };
  const app = (await compile(new MemoryStore(), classes)).createNestApplication({ logger: false });
  onTestFinished(() => app.close());
  await app.listen(0, '127.0.0.1');

  const response = await fetch(`${await app.getUrl()}/cleanup`, { method: 'POST' });
  expect(await response.text()).toBe('started');
  await eventually(() => expect(log).toHaveBeenCalledTimes(1));
});

it('The page on scheduled jobs shows an `@Interval` job that three instances run once a minute', async () => {
  const { CleanupService } = await snippets.loadChanged<{ CleanupService: Type }>('class CleanupService', '@Interval');
  using log = jest.spyOn(console, 'log').mockReturnValue();
  jest.useFakeTimers({ doNotFake: ['nextTick', 'queueMicrotask', 'setImmediate', 'clearImmediate'] });
  onTestFinished(async () => void jest.useRealTimers());
  const store = new MemoryStore();
  for (let instance = 0; instance < 3; instance++) {
    const app = await (await compile(store, { providers: [CleanupService] })).init();
    onTestFinished(() => app.close());
    await jest.advanceTimersByTimeAsync(15_000);
  }

  await jest.advanceTimersByTimeAsync(3 * 60_000);
  expect(log).toHaveBeenCalledTimes(3);
});

it('The page on scheduled jobs shows an added interval that runs on one instance, and survives an outage', async () => {
  const { PollingService } = await snippets.claim('class PollingService').load<any>();
  using errors = jest.spyOn(Logger, 'error').mockReturnValue();
  jest.useFakeTimers({ doNotFake: ['nextTick', 'queueMicrotask', 'setImmediate', 'clearImmediate'] });
  onTestFinished(async () => void jest.useRealTimers());
  const store = new FaultyStore(new MemoryStore());
  const poll = jest.fn(async () => undefined);
  for (let instance = 0; instance < 2; instance++) {
    const app = await (await compile(store, { providers: [PollingService] }, { wait: '1m' })).init();
    onTestFinished(() => app.close());
    app.get(PollingService).start(10_000, poll);
    await jest.advanceTimersByTimeAsync(4000);
  }

  await jest.advanceTimersByTimeAsync(30_000);
  expect([poll.mock.calls.length, errors.mock.calls.length]).toEqual([3, 0]);
  store.fail('acquire', 'reject');
  await jest.advanceTimersByTimeAsync(10_000);
  expect([poll.mock.calls.length, errors.mock.calls.length]).toEqual([3, 2]);
});

it('The page on scheduled jobs shows an added interval that logs a busy key of its own work', async () => {
  const { PollingService } = await snippets.claim('class PollingService').load<any>();
  using errors = jest.spyOn(Logger, 'error').mockReturnValue();
  jest.useFakeTimers({ doNotFake: ['nextTick', 'queueMicrotask', 'setImmediate', 'clearImmediate'] });
  onTestFinished(async () => void jest.useRealTimers());
  const store = new MemoryStore();
  const app = await (await compile(store, { providers: [PollingService] })).init();
  onTestFinished(() => app.close());
  await store.acquire('order:1', 'another instance', 60_000);

  app.get(PollingService).start(10_000, () => app.get(LockManager).withLock('order:1', () => undefined));
  await jest.advanceTimersByTimeAsync(11_000);
  expect(errors.mock.calls).toEqual([[expect.objectContaining({ code: 'LOCK_BUSY', key: 'order:1' })]]);
});

it('The page on scheduled jobs shows a schedule from configuration, whose very first run is reported as missed', async () => {
  process.env.CLEANUP_SCHEDULE = '0 5 * * *';
  const { CleanupService } = await snippets.loadChanged<{ CleanupService: Type }>(
    'class CleanupService',
    'process.env',
  );
  jest.useFakeTimers({
    now: new Date('2027-03-01T04:59:00Z'),
    doNotFake: ['nextTick', 'queueMicrotask', 'setImmediate', 'clearImmediate'],
  });
  onTestFinished(async () => void jest.useRealTimers());
  const store = new MemoryStore();
  const start = async () =>
    (await (await compile(store, { providers: [CleanupService] })).init()).enableShutdownHooks();
  const first = await start();
  await jest.advanceTimersByTimeAsync(10_000);
  await Promise.all([first.close(), jest.advanceTimersByTimeAsync(600_000)]);

  const second = await start();
  onTestFinished(() => second.close());
  await jest.advanceTimersByTimeAsync(60_000);
  const [job] = await second.get(LockManager).jobs();
  expect(job!.incomplete).toMatchObject({ result: 'missed', scheduledAt: new Date('2027-03-01T05:00Z') });
});
