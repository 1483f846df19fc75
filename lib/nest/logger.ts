import { Logger } from '@nestjs/common';
import { toSafeLog } from '../common/safe-log.js';

type SafeLogger = Record<'debug' | 'log' | 'warn' | 'error', (message: unknown) => void>;

/**
 * Returns a logger of Nest whose methods never throw. In Nest 10 and 11, a logger keeps the levels that were set at its
 * first message. So code that logs after `app.useLogger()` must not share one with code that logs before it.
 */
export function createLogger(context: string): SafeLogger {
  const logger = new Logger(context);
  return {
    debug: toSafeLog((message) => logger.debug(message)),
    log: toSafeLog((message) => logger.log(message)),
    warn: toSafeLog((message) => logger.warn(message)),
    error: toSafeLog((message) => logger.error(message)),
  };
}
