import type { ModulesContainer } from '@nestjs/core';
import type { LockShutdownError } from '../../common/errors.js';
import { wrapBullProcessors, wrapEventBuses, wrapListeners, type RunHandler } from '../internals/handler-calls.js';
import { isInsideOfEmit, observeEmitters } from '../internals/listeners.js';
import { droppedEventsOf } from './dropped-events.js';
import { HandlerRun } from './handling.js';

/** Makes the locked services wait that a handler without its own lock calls. Call it before the first hook. */
export function observeHandlers(modules: ModulesContainer): void {
  const runForEvent =
    (isAwaitable: () => boolean): RunHandler =>
    (name, args, handler) => {
      const onAbandoned = (error: LockShutdownError): void => droppedEventsOf(modules).report(name(), error);
      return new HandlerRun(args, { mayBeAwaited: isAwaitable(), onAbandoned }).run(handler);
    };
  const runListener = runForEvent(() => !isInsideOfEmit());
  const runForBus = runForEvent(() => false);
  observeEmitters(modules);
  wrapListeners(modules.values(), runListener);
  wrapEventBuses(modules.values(), runForBus);
  wrapBullProcessors(modules.values(), (_, args, processor) => new HandlerRun(args).run(processor));
}
