import { logger } from '../call-logger.js';

/** @param effect what doesn't work, because the package has changed a private member */
export function warnOfVersion(packageName: string, effect: string): void {
  logger.warn(
    `This version of ${packageName} is not supported. ${effect} Update nestjs-fenced-lock, or install an earlier version of that package.`,
  );
}
