import type { ModulesContainer } from '@nestjs/core';
import type { LockShutdownError } from '../../common/errors.js';
import type { RunHandler } from '../internals/handler-calls.js';
import { wrapEventBuses, wrapListeners, wrapQueueListeners } from './internals/listener-calls.js';
import { observeEmitters } from './internals/listeners.js';
import { findInvoker } from '../invocation.js';
import { droppedEventsOf } from '../calls/dropped-events.js';
import { HandlerUnit } from '../calls/handler-unit.js';

/** Makes the locked services wait that a listener without its own lock calls. */
export function observeListeners(modules: ModulesContainer): void {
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
}
