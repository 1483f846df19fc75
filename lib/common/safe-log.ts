import { LockOptionsError } from './errors.js';

/**
 * Returns a log function that never throws. A logger can throw after the application has closed it. In a timer, that
 * would end the process, and in a listener for the exit, it would keep the process from ending.
 */
export function toSafeLog<T>(log: (message: T) => void): (message: T) => void {
  return (message) => {
    try {
      log(message);
    } catch {
      // There is no other place for the message.
    }
  };
}

interface WarningLog {
  warn(message: string): void;
}

/** Returns the option `log` as an object. Nest's `Logger` is a function with a static `warn`. @throws LockOptionsError */
export function checkLog<Log extends WarningLog>(
  log: Log | WarningLog['warn'] | undefined,
): Log | WarningLog | undefined {
  if (log === undefined || typeof (log as Partial<WarningLog> | null)?.warn === 'function')
    return log as Log | undefined;
  if (typeof log === 'function') return { warn: log };
  throw new LockOptionsError('log', log, 'give a logger such as `console`, or a function such as `console.warn`.');
}
