import type { ModulesContainer } from '@nestjs/core';
import { logger } from '../call-logger.js';
import { FEATURES } from '../features.js';
import { patchesCopyOfNest } from '../internals/exception-filters.js';
import { SHARED_REQUIREMENTS } from '../internals/requirements.js';
import { SHARED_METHODS } from '../internals/shared-methods.js';
import { warnOfVersion } from '../internals/unsupported-version.js';

const COPY_OF_NEST =
  'Your bundle has copies of some files of @nestjs/core, but loads that package from outside. So a locked route can fail if it returns a stream, ' +
  'or run after a disconnect, and clients can see lock keys. Leave the paths inside of that package outside too. ' +
  "With webpack, add /^@nestjs\\/core\\// to `externals`, and for CommonJS set `externalsType: 'commonjs'`.";

/** Warns of each feature that doesn't work, because a package has changed a private member. */
export function checkInternals(modules: ModulesContainer): void {
  const requirements = [...SHARED_REQUIREMENTS, ...FEATURES.flatMap((feature) => feature.requirements ?? [])];
  for (const { packageName, effect, isMet } of requirements) if (!isMet(modules)) warnOfVersion(packageName, effect);
  for (const [name, { owner, effectIfMissing }] of Object.entries(SHARED_METHODS))
    if (effectIfMissing && !(name in owner!)) warnOfVersion('@nestjs/core', effectIfMissing);
  if (patchesCopyOfNest(modules)) logger.warn(COPY_OF_NEST);
}
