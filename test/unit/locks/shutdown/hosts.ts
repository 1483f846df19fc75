import type { ShutdownHost } from '../../../../lib/locks/shutdown/shutdown.js';
import { AwaitedWork } from '../../../../lib/locks/shutdown/task-group.js';

/** Returns an application that has started and waits for nothing, apart from the changes. */
export function hostWith(changes: Partial<ShutdownHost>): ShutdownHost {
  return {
    isStartingUp: false,
    interruptsRequests: false,
    callStarted: () => undefined,
    isScheduled: () => false,
    isCallerTooLate: () => false,
    waitEnded: () => undefined,
    findAwaitedWork: () => undefined,
    delayRefusal: () => undefined,
    ...changes,
  };
}

/** Makes all calls belong to one request or job. */
export function awaiting(kind: AwaitedWork['kind'], isOpen = true): Partial<ShutdownHost> {
  const work = new AwaitedWork(kind, () => isOpen);
  return { findAwaitedWork: () => work };
}
