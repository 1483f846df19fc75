import { instancesOf, type NestModule } from './container.js';

/** `@Processor` of `@nestjs/bullmq` stores its options under this key. The package is optional, so it isn't imported. */
export const PROCESSOR_METADATA = 'bullmq:processor_metadata';

interface WorkerHost {
  /** Throws if the worker has not been created. */
  readonly worker: { pause(withoutWaiting: boolean): Promise<void>; close(): Promise<void> };
}

export function isQueueProcessor(instance: object): boolean {
  const type = (Object.getPrototypeOf(instance) as object | null)?.constructor;
  return typeof type === 'function' && Reflect.hasMetadata(PROCESSOR_METADATA, type);
}

/** Stops fetching jobs, and resolves when the running ones have ended. Nest can close the worker a second time. */
export async function closeQueueWorker(processor: object): Promise<void> {
  const { worker } = processor as WorkerHost;
  // A closed worker that is not paused connects again if a hook of the application pauses it.
  await worker.pause(true);
  await worker.close();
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
  handleProcessor(host: { readonly worker?: { processFn?: Processor } }, ...settings: unknown[]): unknown;
}

/** Makes each worker run its jobs through `run`. Must be called before `onModuleInit` of `@nestjs/bullmq`. */
export function wrapProcessors(modules: Iterable<NestModule>, run: (process: () => unknown) => unknown): void {
  // A Proxy keeps `length`, by which BullMQ decides whether the processor gets a signal.
  const wrap = (processor: Processor): Processor =>
    new Proxy(processor, { apply: (...call) => run(() => Reflect.apply(...call)) });
  for (const explorer of instancesOf([...modules].filter(isBullMqModule)).filter(isBullExplorer)) {
    const service = explorer.processorDecoratorService;
    if (typeof service?.decorate !== 'function') {
      wrapInWorkers(explorer, wrap);
      continue;
    }
    const decorate = service.decorate.bind(service);
    service.decorate = (processor) => wrap(decorate(processor));
  }
}

export function isBullMqModule({ metatype }: NestModule): boolean {
  return 'registerQueue' in metatype && 'registerFlowProducer' in metatype;
}

function isBullExplorer(instance: object): instance is BullExplorer {
  return 'handleProcessor' in instance && 'registerWorkers' in instance;
}

/** A new worker fetches its first job only after it has connected, so its processor can still be replaced. */
function wrapInWorkers(explorer: BullExplorer, wrap: (processor: Processor) => Processor): void {
  const createWorker = explorer.handleProcessor.bind(explorer);
  explorer.handleProcessor = (host, ...settings) => {
    const result = createWorker(host, ...settings);
    const { worker } = host;
    if (typeof worker?.processFn === 'function') worker.processFn = wrap(worker.processFn);
    return result;
  };
}
