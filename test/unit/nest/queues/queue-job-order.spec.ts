import { afterEach, beforeEach, describe, expect, it, jest } from '@jest/globals';
import { Processor, WorkerHost } from '@nestjs/bullmq';
import { Logger } from '@nestjs/common';
import { LockManager, MemoryStore, WithLock } from 'nestjs-fenced-lock';
import { FaultyStore, withLocks } from 'nestjs-fenced-lock/testing';
import { EventEmitter } from 'node:events';

Logger.overrideLogger(false);
beforeEach(() => void jest.useFakeTimers());
afterEach(() => void jest.useRealTimers());

/** A worker together with its queue, in which only the test starts jobs. */
class FakeWorker extends EventEmitter {
  /** The number of starts of each job that exists. */
  readonly starts = new Map<string, number>();
  readonly promoted: string[] = [];
  readonly movedToFront: string[] = [];
  readonly active = new Set<string>();
  readonly priorities = new Map<string, number>();
  /** The last delay of each job. */
  readonly delaysMs = new Map<string, number>();
  readonly opts: { limiter?: object } = {};
  reads = 0;
}

class FakeJob {
  readonly token = 'token';
  readonly queueName = 'chats';
  readonly attemptsMade = 0;
  readonly attemptsStarted: number;
  readonly timestamp: number;

  constructor(
    readonly queue: FakeWorker,
    readonly id: string,
    readonly keys: string[],
  ) {
    this.timestamp = Number(id);
    this.attemptsStarted = (queue.starts.get(id) ?? 0) + 1;
    queue.starts.set(id, this.attemptsStarted);
  }

  static async fromId(queue: FakeWorker, id: string) {
    queue.reads++;
    return queue.starts.has(id) ? { attemptsStarted: queue.starts.get(id) } : undefined;
  }

  get priority(): number {
    return this.queue.priorities.get(this.id) ?? 0;
  }

  async moveToDelayed(time: number): Promise<void> {
    this.queue.delaysMs.set(this.id, time - Date.now());
    this.queue.active.delete(this.id);
  }

  async promote(): Promise<void> {
    if (!this.queue.starts.has(this.id)) throw new Error('The job is not delayed.');
    this.queue.promoted.push(this.id);
  }

  async changePriority({ lifo }: { lifo: boolean }): Promise<void> {
    if (lifo) this.queue.movedToFront.push(this.id);
  }

  async isActive(): Promise<boolean> {
    return this.queue.active.has(this.id);
  }
}

function setUp(options: object = {}) {
  const started: string[] = [];
  const work = new Map<string, PromiseWithResolvers<void>>();
  @Processor('chats')
  class Chats extends WorkerHost {
    @WithLock((job: FakeJob) => job.keys, options)
    async process(job: any): Promise<void> {
      started.push(job.id);
      work.set(job.id, Promise.withResolvers());
      await work.get(job.id)!.promise;
    }
  }
  const store = new FaultyStore(new MemoryStore());
  const locks = new LockManager(store);
  const processor = withLocks(new Chats(), locks);
  const worker = new FakeWorker();
  const keysOfJobs: Record<string, string[]> = {};
  const advance = (ms = 0) => jest.advanceTimersByTimeAsync(ms);

  const fetch = (id: string): FakeJob => {
    const job = new FakeJob(worker, id, keysOfJobs[id] ?? ['chat']);
    worker.active.add(id);
    worker.emit('active', job);
    return job;
  };
  const process = (job: FakeJob): void => void processor.process(job).catch(() => undefined);
  /** Gives these jobs to the processor at once. */
  const receive = async (...ids: string[]): Promise<void> => {
    for (const id of ids) process(fetch(id));
    await advance();
  };
  const finish = async (id: string, error?: Error): Promise<void> => {
    if (error) work.get(id)!.reject(error);
    else work.get(id)!.resolve();
    await advance();
  };
  const startElsewhere = (id: string): void => void new FakeJob(worker, id, []);
  return { started, store, locks, worker, keysOfJobs, advance, fetch, receive, finish, startElsewhere };
}

/** The first job has ended, and the second one is promoted, but has not come back yet. */
async function afterFirstJob(...laterIds: string[]) {
  const test = setUp();
  await test.receive('1', '2', ...laterIds);
  await test.finish('1');
  return test;
}

describe('The jobs that one worker receives for a key', () => {
  it('start in that order, although a new job and a due one find the key free', async () => {
    const { started, worker, receive, finish } = await afterFirstJob('3');
    await receive('4', '3');
    expect([started, [...worker.active]]).toEqual([['1'], ['1']]);
    for (const id of ['2', '3', '4']) {
      expect(worker.promoted.at(-1)).toBe(id);
      await receive(id);
      await finish(id);
    }
    expect(started).toEqual(['1', '2', '3', '4']);
  });

  it.each([
    ['1234', '56', '156234'],
    ['5', '61432', '561432'],
  ])('start by their priority, and in that order among equals: %s, and then %s', async (first, later, expected) => {
    const { started, worker, advance, receive, finish } = setUp();
    for (const id of ['1', '2', '3', '4']) worker.priorities.set(id, 100);
    for (const id of ['5', '6']) worker.priorities.set(id, 1);
    await receive(...first.split(''));
    await receive(...later.split(''));
    for (let returned = 0; started.length < 6;) {
      await finish(started.at(-1)!);
      for (const count = started.length; started.length === count; await advance(20))
        if (returned < worker.promoted.length) await receive(worker.promoted[returned++]!);
    }
    expect(started.join('')).toBe(expected);
  });

  it('get a longer delay the farther back they stand, so that they do not return before their turn', async () => {
    const { worker, receive } = setUp();
    await receive(...Array.from({ length: 100 }, (_, index) => String(index + 1)));
    expect(worker.delaysMs.get('2')).toBeLessThanOrEqual(1000);
    expect(worker.delaysMs.get('16')).toBeGreaterThanOrEqual(4000);
    expect(Math.max(...worker.delaysMs.values())).toBeLessThanOrEqual(30_000);
  });

  it('wait in a worker with a `limiter`, and are postponed only when one holder has kept the key for long', async () => {
    const { started, worker, advance, receive, finish } = setUp();
    worker.opts.limiter = { max: 10, duration: 1000 };
    await receive('1', '2', '3');
    await finish('1');
    await advance(60_000);
    expect([started, worker.delaysMs.size]).toEqual([['1', '2'], 0]);
    await advance(300_000);
    expect([...worker.delaysMs.keys()]).toEqual(['3']);
  });

  it.each([{ onBusy: 'postpone' }, { wait: 0 }])(
    'are postponed at once despite a `limiter` with %j',
    async (options) => {
      const { worker, receive } = setUp(options);
      worker.opts.limiter = { max: 10, duration: 1000 };
      await receive('1', '2');
      expect([...worker.delaysMs.keys()]).toEqual(['2']);
    },
  );

  it('cause one line in the log for each burst, with the job and the key', async () => {
    using debug = jest.spyOn(Logger.prototype, 'debug');
    const { advance, receive } = setUp();
    await receive('1');
    await receive(...Array.from({ length: 40 }, (_, index) => String(index + 2)));
    await advance(30_000);
    await receive('2', '3');
    expect(debug.mock.calls).toEqual([
      [expect.stringMatching(/^Postponed the job "\d+" of the queue "chats"\..*"chat"/)],
    ]);
    await advance(120_000);
    await receive('2');
    expect(debug).toHaveBeenCalledTimes(2);
  });

  it('cause one line in the log for all keys in an outage', async () => {
    using debug = jest.spyOn(Logger.prototype, 'debug');
    const { store, keysOfJobs, receive } = setUp();
    Object.assign(keysOfJobs, { 1: ['a'], 2: ['b'] });
    store.fail('acquire', 'reject');
    await receive('1', '2');
    expect(debug.mock.calls).toEqual([[expect.stringMatching(/job "1".*"a"/)]]);
  });

  it('give up their place for a free key after one ttl, because the holder of their other key may await a later job', async () => {
    const { started, worker, keysOfJobs, advance, receive } = setUp();
    Object.assign(keysOfJobs, { 1: ['a'], 2: ['a', 'b'], 3: ['b'] });
    await receive('1', '2', '3');
    await advance(20_000);
    await receive('2', '3');
    expect(started).toEqual(['1']);
    await advance(10_000);
    await receive('2');
    expect(worker.promoted.at(-1)).toBe('3');
    await receive('3');
    expect(started).toEqual(['1', '3']);
  });

  it("don't hold back the jobs of other keys", async () => {
    const { started, keysOfJobs, receive } = await afterFirstJob();
    keysOfJobs['3'] = ['other'];
    await receive('3');
    expect(started).toEqual(['1', '3']);
  });

  it('wait for a promoted job as long as it is in the queue, where it goes first', async () => {
    const { started, worker, advance, receive } = await afterFirstJob('3');
    await advance(60_000);
    await receive('3');
    expect([started, worker.promoted, worker.movedToFront]).toEqual([['1'], ['2'], ['2']]);
  });

  it('wait for a job that the worker has fetched, unless it ends without reaching the processor', async () => {
    const { worker, advance, fetch } = await afterFirstJob('3');
    fetch('2');
    await advance(100);
    expect(worker.promoted).toEqual(['2']);
    worker.active.delete('2');
    await advance(2000);
    expect(worker.promoted).toEqual(['2', '3']);
  });

  it.each(['taken by another worker', 'removed'])('go on without a job that was %s', async (fate) => {
    const { started, worker, advance, receive, startElsewhere } = await afterFirstJob('3');
    if (fate === 'removed') worker.starts.delete('2');
    else startElsewhere('2');
    await advance(10);
    expect(worker.promoted).toEqual(['2', '3']);
    await receive('3');
    expect(started).toEqual(['1', '3']);
  });

  it("don't end the backoff of a job that was due, and has failed in another worker", async () => {
    const { locks, worker, advance, receive, startElsewhere } = setUp();
    await locks.acquire('chat');
    await receive('1', '2');
    startElsewhere('1');
    await advance(1000);
    expect(worker.promoted).toEqual(['2']);
  });

  it('let a job pass that has waited in another worker', async () => {
    const { started, receive, startElsewhere } = await afterFirstJob();
    startElsewhere('3');
    await receive('3');
    expect(started).toEqual(['1', '3']);
  });

  it("don't wait for the retry of a failed job", async () => {
    const { started, receive, finish } = setUp();
    await receive('1', '2');
    await finish('1', new Error('It failed.'));
    await receive('2');
    expect(started).toEqual(['1', '2']);
  });

  it('go on after a job that is skipped because its work is done', async () => {
    const { worker, receive, finish } = setUp({ once: 'work', rememberFor: '1h' });
    await receive('1', '2', '3');
    await finish('1');
    await receive('2');
    expect(worker.promoted).toEqual(['2', '3']);
  });

  it('keep their order in an outage, after which a new job wakes the first one', async () => {
    const { started, store, worker, receive } = setUp();
    store.fail('acquire', 'reject');
    await receive('1');
    store.heal();
    await receive('2');
    expect([started, worker.promoted]).toEqual([[], ['1']]);
  });

  it('keep their order for each of several keys', async () => {
    const { started, worker, keysOfJobs, receive, finish } = setUp();
    Object.assign(keysOfJobs, { 1: ['a'], 2: ['a', 'b'], 3: ['b'] });
    await receive('1', '2', '3');
    await finish('1');
    await receive('2');
    await finish('2');
    expect([started, worker.promoted]).toEqual([
      ['1', '2'],
      ['2', '3'],
    ]);
  });

  it('fill all slots, and leave a free one to an earlier job', async () => {
    const { started, worker, receive, finish } = setUp({ slots: 2 });
    await receive('1', '2');
    await receive('3');
    await receive('4');
    await finish('1');
    await finish('2');
    await receive('5');
    expect(worker.promoted).toEqual(['3', '4']);
    await receive('3', '4');
    expect(started).toEqual(['1', '2', '3', '4']);
  });

  it('run together as readers', async () => {
    const { started, receive } = setUp({ mode: 'shared' });
    await receive('1', '2', '3');
    expect(started).toEqual(['1', '2', '3']);
  });

  it('wait in the worker if they have a `wait`', async () => {
    const { started, receive, finish } = setUp({ wait: '1m' });
    await receive('1', '2', '3');
    await finish('1');
    await finish('2');
    expect(started).toEqual(['1', '2', '3']);
  });

  it('overtake a postponed one if they have a `wait`', async () => {
    const { started, store, receive, advance } = setUp({ wait: '1s' });
    await store.acquire('chat', 'another instance', 1500);
    await receive('1');
    await advance(1100);
    await receive('2');
    await advance(600);
    expect(started).toEqual(['2']);
  });

  it('are promoted once each, however long their line is', async () => {
    const ids = Array.from({ length: 500 }, (_, index) => String(index + 3));
    const { started, worker, receive, finish } = await afterFirstJob(...ids);
    for (const id of ['2', ...ids]) {
      await receive(id);
      await finish(id);
    }
    expect(started).toEqual(['1', '2', ...ids]);
    expect([worker.promoted, worker.reads]).toEqual([['2', ...ids], 0]);
  });

  it('cause no requests after a shutdown has begun', async () => {
    const { locks, worker, advance } = await afterFirstJob('3');
    jest.spyOn(locks.context.shutdown, 'hasStarted', 'get').mockReturnValue(true);
    await advance(60_000);
    expect([worker.promoted, worker.reads]).toEqual([['2'], 0]);
  });
});
