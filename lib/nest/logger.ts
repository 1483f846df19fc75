import { Logger } from '@nestjs/common';
import { toSafeLog } from '../common/safe-log.js';

type SafeLogger = Record<'debug' | 'log' | 'warn' | 'error', (message: unknown) => void>;

/** Returns a logger of Nest whose methods never throw. */
export function createLogger(context: string): SafeLogger {
  const logger = new Logger(context);
  return {
    debug: toSafeLog((message) => logger.debug(message)),
    log: toSafeLog((message) => logger.log(message)),
    warn: toSafeLog((message) => logger.warn(message)),
    error: toSafeLog((message) => logger.error(message)),
  };
}
