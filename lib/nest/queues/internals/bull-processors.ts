import { promisify } from 'node:util';
import { patch } from '../../../common/patch.js';
import { isQueueModule } from '../../internals/bull-modules.js';
import { instancesWith, type NestModule } from '../../internals/container.js';
import { withMethod, type Handler, type RunHandler } from '../../internals/handler-calls.js';
import { runAsInvoked } from '../../invocation.js';
import { describeMethod } from '../../locked-method.js';

/** `@Process` of `@nestjs/bull` stores its options under this key. The package is optional, so it isn't imported. */
export const BULL_MODULE_QUEUE_PROCESS = 'bull:module_queue_process';

interface BullExplorer {
  readonly handleListener: unknown;
  explore(): unknown;
  handleProcessor(instance: object, name: string, queue: { process: Handler }, ...others: unknown[]): unknown;
}

/** Whether the method has `@Process` of `@nestjs/bull`. */
export function isBullHandler(handler: object): boolean {
  return Reflect.hasMetadata(BULL_MODULE_QUEUE_PROCESS, handler);
}

/** For `@Process` of `@nestjs/bull`. Must be called before `onModuleInit` of that package. */
export function wrapBullProcessors(modules: Iterable<NestModule>, run: RunHandler): void {
  const found = [...modules].filter(isQueueModule);
  for (const explorer of instancesWith<BullExplorer>(found, 'handleProcessor', 'handleListener')) {
    patch(explorer, 'explore', (explore) => runAsInvoked('queue', undefined, explore));
    patch(explorer, 'handleProcessor', (handleProcessor, instance, name, queue, ...others) => {
      const nameOf = (): string => describeMethod(instance, name);
      const apply = (processor: Handler, self: unknown, [job, done]: unknown[]): unknown => {
        if (typeof done !== 'function') return run(nameOf, [job], () => processor.call(self, job));
        // Such a job lasts until its processor calls back.
        const ended = run(nameOf, [job], promisify(processor.bind(self, job))) as Promise<unknown>;
        return void ended.then((result) => done(null, result), done as Handler);
      };
      // A Proxy keeps `length`, by which Bull decides whether the processor gets a callback.
      const wrap = (argument: unknown): unknown =>
        typeof argument === 'function' ? new Proxy(argument as Handler, { apply }) : argument;
      const process: Handler = (...args) => queue.process(...args.map(wrap));
      return handleProcessor(instance, name, withMethod(queue, 'process', process), ...others);
    });
  }
}
