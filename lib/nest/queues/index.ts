import { HandlerUnit } from '../calls/handler-unit.js';
import { refuseIgnoredObservable } from '../calls/ignored-observables.js';
import type { Feature } from '../feature.js';
import { invokerOf } from '../invocation.js';
import { handlerOf, misuse, oncePerMethod, type LockedMethod } from '../locked-method.js';
import { bullCaller } from './bull-call.js';
import { processorCallerOf } from './bullmq-call.js';
import { isBullHandler, wrapBullProcessors } from './internals/bull-processors.js';
import { isQueueProcessor, wrapProcessors } from './internals/queue-workers.js';
import { requirements } from './internals/requirements.js';
import { runQueueJob } from './queue-job-unit.js';

const isBullProcessor = oncePerMethod((method) => isBullHandler(handlerOf(method)));

/** The processors of BullMQ and Bull. `QueuePauses` has their part of the shutdown. */
export const queues: Feature = {
  checkMethod(method, classPrototype) {
    const isOfBullMq = isBullMqProcessor(method, Object.create(classPrototype) as object);
    if (method.onBusy === 'postpone' && !isOfBullMq) {
      const remedy =
        "`onBusy: 'postpone'` works only on the method `process` of a class with `@Processor` of @nestjs/bullmq; move the lock there, or use `wait`.";
      throw misuse(method, remedy);
    }
    if (isOfBullMq || isBullHandler(handlerOf(method))) refuseIgnoredObservable(method, classPrototype);
  },
  requirements,
  observe(modules) {
    wrapProcessors(modules.values(), runQueueJob);
    wrapBullProcessors(modules.values(), (describe, args, processor) =>
      new HandlerUnit(args, { occupiesWorker: true, describe }).run(processor),
    );
  },
  findCaller(method, instance, [job]) {
    if (isBullProcessor(method)) return bullCaller;
    const isOfBullMq = instance && (method.onBusy === 'postpone' || isBullMqProcessor(method, instance));
    // The method can be a listener too.
    if (!isOfBullMq || invokerOf(method)?.startsWith('emit')) return undefined;
    return processorCallerOf(method, instance, job);
  },
};

/** `@Processor` is on the class, which may have inherited the method. */
function isBullMqProcessor({ name }: LockedMethod, instance: object): boolean {
  return name === 'process' && isQueueProcessor(instance);
}
