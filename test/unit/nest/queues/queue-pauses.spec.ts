import { afterEach, beforeEach, describe, expect, it, jest } from '@jest/globals';
import { SetMetadata, type ModuleMetadata } from '@nestjs/common';
import { ModulesContainer } from '@nestjs/core';
import { Test } from '@nestjs/testing';
import { realTime, systemRuntime } from '../../../../lib/common/runtime.js';
import { watchAwaitedQueueJobs } from '../../../../lib/nest/queues/internals/awaited-queue-jobs.js';
import { PROCESSOR_METADATA } from '../../../../lib/nest/queues/internals/queue-workers.js';
import { QueuePauses } from '../../../../lib/nest/queues/queue-pauses.js';
import { watch } from '../../../support/locks/manual-locks.js';

const pass = (ms: number) => jest.advanceTimersByTimeAsync(ms);
const sleep = (ms: number) => new Promise<void>((resolve) => setTimeout(resolve, ms));

beforeEach(() => {
  jest.useFakeTimers({ doNotFake: ['nextTick', 'queueMicrotask', 'setImmediate'] });
  jest.spyOn(realTime(systemRuntime).timers, 'start').mockImplementation((callback, delayMs) => {
    const timer = setTimeout(callback, delayMs);
    return () => clearTimeout(timer);
  });
});
afterEach(() => {
  jest.useRealTimers();
  jest.restoreAllMocks();
});

async function pausesOf(metadata: ModuleMetadata): Promise<QueuePauses> {
  return new QueuePauses((await Test.createTestingModule(metadata).compile()).get(ModulesContainer));
}

/** The running job of each worker takes 5 s. */
async function withBullMq() {
  class Job {
    waitUntilFinished(): Promise<unknown> {
      return sleep(10_000);
    }
  }
  let isPaused = false;
  const worker = {
    Job,
    closing: undefined as Promise<void> | undefined,
    isRunning: () => true,
    isPaused: () => isPaused,
    async pause(): Promise<void> {
      if (isPaused) return;
      isPaused = true;
      await sleep(5000);
    },
    resume: () => (isPaused = false),
    close: () => (worker.closing = sleep(100)),
  };
  @SetMetadata(PROCESSOR_METADATA, {})
  class Processor {
    readonly worker = worker;
  }
  watchAwaitedQueueJobs(worker);
  return { worker, pauses: await pausesOf({ providers: [Processor] }), job: new Job() };
}

async function withBull() {
  const worker = {
    processing: { 0: sleep(5000) },
    paused: null as Promise<void> | null,
    closing: undefined as Promise<void> | undefined,
    isPaused: () => Boolean(worker.paused),
    whenCurrentJobsFinished(): void {},
    pause: async () => void (worker.paused ??= new Promise(() => {})),
    close: () => (worker.closing = sleep(100)),
  };
  class BullModule {
    static registerQueue = () => ({ module: BullModule, providers: [{ provide: 'queue', useValue: worker }] });
  }
  return { worker, pauses: await pausesOf({ imports: [BullModule.registerQueue()] }) };
}

describe.each([
  ['BullMQ', withBullMq],
  ['Bull', withBull],
])('In a shutdown, a worker of %s', (_, setUp) => {
  it('fetches nothing until it has been idle for a second, because other work may await a job', async () => {
    const { worker, pauses } = await setUp();
    pauses.pause(true);
    await pass(5900);
    expect(worker.isPaused()).toBe(true);
    await pass(200);
    expect(worker.isPaused()).toBe(false);
  });

  it.each([1000, 5500])('stays paused for the work that a step after %d ms waits for', async (ms) => {
    const { worker, pauses } = await setUp();
    pauses.pause(true);
    await pass(ms);
    pauses.pause(true, sleep(10_000));
    await pass(10_900);
    expect(worker.isPaused()).toBe(true);
    await pass(200);
    expect(worker.isPaused()).toBe(false);
  });

  it.each(['before', 'during'])('keeps a pause that the application has made %s it', async (when) => {
    const { worker, pauses } = await setUp();
    if (when === 'before') void worker.pause();
    pauses.pause(true);
    if (when === 'during') void worker.pause();
    await pass(60_000);
    expect(worker.isPaused()).toBe(true);
  });

  it('does not continue while it closes', async () => {
    const { worker, pauses } = await setUp();
    pauses.pause(true);
    void worker.close();
    await pass(60_000);
    expect(worker.isPaused()).toBe(true);
  });

  it('does not continue after the last step has begun', async () => {
    const { worker, pauses } = await setUp();
    pauses.pause(true);
    pauses.end();
    await pass(60_000);
    expect(worker.isPaused()).toBe(true);
  });

  it('reports its results before a process without hooks ends', async () => {
    const { pauses } = await setUp();
    pauses.pause(true);
    const closed = watch(pauses.closeWorkers());
    await pass(50);
    expect(closed.outcome).toBe('pending');
    await pass(50);
    expect(closed.outcome).toHaveProperty('value');
  });
});

describe('Once the shutdown hooks have begun', () => {
  it('a hook that pauses a worker of BullMQ still waits for its running job', async () => {
    const { worker, pauses } = await withBullMq();
    pauses.pause(true);
    const paused = watch(worker.pause());
    await pass(4900);
    expect(paused.outcome).toBe('pending');
    await pass(100);
    expect(paused.outcome).toHaveProperty('value');
  });

  it('a worker of BullMQ continues only if code awaits a job, because its database may be closed', async () => {
    const { worker, pauses, job } = await withBullMq();
    await Promise.all([job.waitUntilFinished(), pass(10_000)]);
    pauses.pause(true);
    pauses.hooksBegin();
    await pass(60_000);
    expect(worker.isPaused()).toBe(true);
    void job.waitUntilFinished();
    await pass(1000);
    expect(worker.isPaused()).toBe(false);
  });

  it('a worker of Bull continues, because nothing shows whether code awaits a job', async () => {
    const { worker, pauses } = await withBull();
    pauses.pause(true);
    pauses.hooksBegin();
    await pass(6100);
    expect(worker.isPaused()).toBe(false);
  });
});
