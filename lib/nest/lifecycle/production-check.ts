import type { ModulesContainer } from '@nestjs/core';
import { LockOptionsError } from '../../common/errors.js';
import { isTestingModule } from '../internals/container.js';

/**
 * Refuses locks that exclude only the calls of one process. A test is exempt, because its image can set `NODE_ENV` too.
 * @throws LockOptionsError in production
 */
export function refuseInProduction(modules: ModulesContainer, name: string, remedy: string): void {
  if (process.env['NODE_ENV'] !== 'production' || modules.values().some(isTestingModule)) return;
  const harm = 'NODE_ENV is production, and with locks in memory, each instance gets each key and runs each job.';
  throw new LockOptionsError('use of', name, `${harm} ${remedy}`);
}
