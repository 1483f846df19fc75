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

/** Makes each worker run its jobs through `run`. Must be called before `onModuleInit` of `@nestjs/bullmq`. */
export function wrapProcessors(instances: readonly object[], run: (process: () => unknown) => unknown): void {
  for (const explorer of instances.filter((each) => 'handleProcessor' in each)) {
    const service = Reflect.get(explorer, 'processorDecoratorService') as ProcessorDecorator | undefined;
    if (typeof service?.decorate !== 'function') continue;
    const decorate = service.decorate.bind(service);
    // A Proxy keeps `length`, by which BullMQ decides whether the processor gets a signal.
    service.decorate = (processor) =>
      new Proxy(decorate(processor), { apply: (...call) => run(() => Reflect.apply(...call)) });
  }
}
