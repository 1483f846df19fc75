import { expect, it } from '@jest/globals';
import { ModulesContainer } from '@nestjs/core';
import { Test } from '@nestjs/testing';
import { mayAwaitQueueJob } from '../../../../lib/nest/queues/internals/awaited-queue-jobs.js';
import { wrapProcessors } from '../../../../lib/nest/queues/internals/queue-workers.js';

class Job {
  async waitUntilFinished(): Promise<void> {}
}

/** As in version 10 of `@nestjs/bullmq`, which has no service that decorates processors. */
class Explorer {
  registerWorkers(): void {}

  handleProcessor(host: object) {
    return Object.assign(host, { worker: { Job, processFn: (id: number) => `job ${id}` } }).worker;
  }
}

class BullModule {
  static registerQueue = () => ({ module: BullModule, providers: [Explorer] });
  static registerFlowProducer(): void {}
}

it('The jobs of a worker, and the waits for them, are also known with version 10 of @nestjs/bullmq', async () => {
  const app = await Test.createTestingModule({ imports: [BullModule.registerQueue()] }).compile();
  wrapProcessors(app.get(ModulesContainer).values(), (process) => ({ wrapped: process() }));
  const worker = app.get(Explorer).handleProcessor({});
  expect(worker.processFn(1)).toEqual({ wrapped: 'job 1' });
  expect(mayAwaitQueueJob(worker)).toBe(false);
});
