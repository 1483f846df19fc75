import { createLogger } from './logger.js';

export const logger = createLogger('WithLock');
