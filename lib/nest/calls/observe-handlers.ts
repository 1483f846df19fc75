import type { ModulesContainer } from '@nestjs/core';
import type { LockShutdownError } from '../../common/errors.js';
import {
  wrapBullProcessors,
  wrapEventBuses,
  wrapListeners,
  wrapQueueListeners,
  type RunHandler,
} from '../internals/handler-calls.js';
import { observeEmitters } from '../internals/listeners.js';
import { findInvoker } from '../invocation.js';
import { droppedEventsOf } from './dropped-events.js';
import { HandlerUnit } from './handler-unit.js';

/** Makes the locked services wait that a handler without its own lock calls. Call it before the first hook. */
export function observeHandlers(modules: ModulesContainer): void {
  const runForEvent =
    (isDetached: () => boolean): RunHandler =>
    (name, args, handler) => {
      const callAbandoned = (error: LockShutdownError): void => droppedEventsOf(modules).report(name(), error);
      return new HandlerUnit(args, { isDetached: isDetached(), describe: name, callAbandoned }).run(handler);
    };
  const runListener = runForEvent(() => findInvoker() === 'emit');
  const runDetached = runForEvent(() => true);
  observeEmitters(modules);
  wrapListeners(modules.values(), runListener);
  wrapEventBuses(modules.values(), runDetached);
  wrapQueueListeners(modules.values(), runDetached);
  wrapBullProcessors(modules.values(), (describe, args, processor) =>
    new HandlerUnit(args, { occupiesWorker: true, describe }).run(processor),
  );
}
