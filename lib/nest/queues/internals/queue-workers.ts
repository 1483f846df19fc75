import { patch } from '../../../common/patch.js';
import { runAsInvoked } from '../../invocation.js';
import { mayAwaitQueueJob, watchAwaitedQueueJobs, type WithQueueJobClass } from './awaited-queue-jobs.js';
import { isBullModule, isBullMqModule } from '../../internals/bull-modules.js';
import { instancesOf, instancesWith, providedValues, type NestModule } from '../../internals/container.js';

/** `@Processor` of `@nestjs/bullmq` stores its options under this key. The package is optional, so it isn't imported. */
export const PROCESSOR_METADATA = 'bullmq:processor_metadata';

/** A worker of BullMQ, or a queue of Bull that processes jobs. */
export interface QueueWorker {
  readonly kind: 'bullmq' | 'bull';
  /** The processor of BullMQ, or the queue of Bull. */
  readonly owner: object;
  isFetching(): boolean;
  /** False if no code of this process is known to await a job. Always true for Bull, whose waits are not watched. */
  mayBeAwaited(): boolean;
  /** Stops fetching jobs, and resolves when the running ones have ended. */
  pause(): Promise<unknown>;
  /** Has no effect on a worker that is closing, or that the application has paused too. */
  resume(): void;
  close(): Promise<unknown>;
}

interface BullMqWorker extends WithQueueJobClass {
  processFn?: Processor;
  readonly closing?: Promise<void>;
  isRunning(): boolean;
  isPaused(): boolean;
  pause: (withoutWaiting?: boolean) => Promise<void>;
  resume(): unknown;
  close(): Promise<void>;
}

interface BullQueue {
  readonly closing?: Promise<void>;
  /** What each slot does: it runs a job, or waits up to `drainDelay` for one. */
  readonly processing: Record<string, Promise<unknown>>;
  paused?: Promise<void> | null;
  resumeLocal?: () => void;
  pause: (isLocal?: boolean, withoutWaiting?: boolean) => Promise<void>;
  close(): Promise<void>;
}

export function isQueueProcessor(instance: object): boolean {
  const type = (Object.getPrototypeOf(instance) as object | null)?.constructor;
  return typeof type === 'function' && Reflect.hasMetadata(PROCESSOR_METADATA, type);
}

export function findQueueWorkers(modules: Iterable<NestModule>): QueueWorker[] {
  const all = [...modules];
  const bullQueues = providedValues(all.filter(isBullModule)).filter(isBullQueue);
  return [...instancesOf(all).filter(isQueueProcessor).flatMap(toBullMqWorker), ...bullQueues.map(toBullWorker)];
}

function toBullMqWorker(owner: object): QueueWorker[] {
  const worker = workerOf(owner);
  // A test can replace the worker by a mock.
  if (typeof worker?.isRunning !== 'function') return [];
  const pause = worker.pause.bind(worker);
  let isPausedByApplication = false;
  const adapter: QueueWorker = {
    kind: 'bullmq',
    owner,
    isFetching: () => worker.isRunning() && !worker.isPaused() && !worker.closing,
    mayBeAwaited: () => mayAwaitQueueJob(worker),
    pause() {
      const jobsEnded = pause();
      // BullMQ ignores a second pause, but a hook relies on it to wait for the running jobs.
      patch(worker, 'pause', async (_, withoutWaiting) => {
        isPausedByApplication = true;
        await Promise.all([pause(withoutWaiting), withoutWaiting ? undefined : jobsEnded]);
      });
      return jobsEnded;
    },
    resume() {
      if (!worker.closing && !isPausedByApplication) void worker.resume();
    },
    close: () => worker.close(),
  };
  return [adapter];
}

function workerOf(processor: object): BullMqWorker | undefined {
  try {
    return (processor as { readonly worker?: BullMqWorker }).worker;
  } catch {
    // The getter throws until the worker is created.
    return undefined;
  }
}

/** Sets the fields of a local pause. `pause(true)` also reconnects, which fails if a hook or `close()` does so too. */
function toBullWorker(queue: BullQueue): QueueWorker {
  let isPausedByApplication = false;
  return {
    kind: 'bull',
    owner: queue,
    isFetching: () => Object.keys(queue.processing).length > 0 && !queue.paused && !queue.closing,
    mayBeAwaited: () => true,
    pause() {
      queue.paused = new Promise((resolve) => {
        queue.resumeLocal = () => {
          queue.paused = null;
          resolve();
        };
      });
      patch(queue, 'pause', (pause, ...args) => {
        isPausedByApplication = true;
        return pause(...args);
      });
      return Promise.all(Object.values(queue.processing));
    },
    resume() {
      if (!queue.closing && !isPausedByApplication) queue.resumeLocal?.();
    },
    close: () => queue.close(),
  };
}

function isBullQueue(value: unknown): value is BullQueue {
  return typeof value === 'object' && value !== null && 'whenCurrentJobsFinished' in value && 'processing' in value;
}

type Processor = (...args: unknown[]) => unknown;

/** `@nestjs/bullmq` passes each processor through this service before it creates the worker. */
interface ProcessorDecorator {
  decorate(processor: Processor): Processor;
}

/** The provider of `@nestjs/bullmq` that creates the workers. */
interface BullExplorer {
  /** Missing in version 10. */
  readonly processorDecoratorService?: ProcessorDecorator;
  readonly registerWorkers: unknown;
  register(): unknown;
  handleProcessor(host: object, ...settings: unknown[]): unknown;
}

/** Makes each worker run its jobs through `run`. Must be called before `onModuleInit` of `@nestjs/bullmq`. */
export function wrapProcessors(
  modules: Iterable<NestModule>,
  run: (process: () => unknown, job: unknown) => unknown,
): void {
  // A Proxy keeps `length`, by which BullMQ decides whether the processor gets a signal.
  const wrap = (processor: Processor): Processor =>
    new Proxy(processor, { apply: (target, self, args) => run(() => Reflect.apply(target, self, args), args[0]) });
  const found = [...modules].filter(isBullMqModule);
  for (const explorer of instancesWith<BullExplorer>(found, 'handleProcessor', 'registerWorkers')) {
    const service = explorer.processorDecoratorService;
    // The listeners of a worker or a queue get the async context in which it was created.
    patch(explorer, 'register', (register) => runAsInvoked('queue', undefined, register));
    onWorker(explorer, watchAwaitedQueueJobs);
    if (typeof service?.decorate !== 'function') {
      // A new worker fetches its first job only after it has connected, so its processor can still be replaced.
      onWorker(explorer, (worker) => {
        if (typeof worker.processFn === 'function') worker.processFn = wrap(worker.processFn);
      });
      continue;
    }
    patch(service, 'decorate', (decorate, processor) => wrap(decorate(processor)));
  }
}

function onWorker(explorer: BullExplorer, onCreated: (worker: BullMqWorker) => void): void {
  patch(explorer, 'handleProcessor', (createWorker, host, ...settings) => {
    const result = createWorker(host, ...settings);
    const worker = workerOf(host);
    if (worker) onCreated(worker);
    return result;
  });
}
