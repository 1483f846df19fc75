import { describeVersion } from '../../common/patch.js';
import { logger } from '../call-logger.js';

/** @param effect what doesn't work, because the package has changed a private member */
export function warnOfVersion(packageName: string, effect: string): void {
  logger.warn(describeVersion(packageName, effect));
}
