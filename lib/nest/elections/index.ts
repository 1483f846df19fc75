import type { Feature } from '../feature.js';
import { providersHave } from '../internals/requirements.js';

/** Classes with `@LeaderElection`. They have no locked methods, and the start calls `LeaderElections` by name. */
export const elections: Feature = {
  requirements: [
    {
      packageName: '@nestjs/core',
      effect: 'A class with `@LeaderElection` takes part again for each provider that names it in `useExisting`.',
      isMet: providersHave(['isAlias']),
    },
  ],
};
