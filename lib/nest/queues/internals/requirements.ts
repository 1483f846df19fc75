import { isBullMqModule, isNamedBullModule } from '../../internals/bull-modules.js';
import { readsMetadata, type Requirement } from '../../internals/requirements.js';
import { BULL_MODULE_QUEUE_PROCESS } from './bull-processors.js';
import { PROCESSOR_METADATA } from './queue-workers.js';

export const requirements: readonly Requirement[] = [
  {
    packageName: '@nestjs/bullmq',
    effect: "Workers keep fetching jobs while a shutdown waits, and `onBusy: 'postpone'` is refused.",
    isMet: readsMetadata(isBullMqModule, { getProcessorMetadata: PROCESSOR_METADATA }),
  },
  {
    packageName: '@nestjs/bull',
    effect: 'A job can stay active for ever if its locked processor has a second parameter.',
    isMet: readsMetadata(isNamedBullModule, { getProcessMetadata: BULL_MODULE_QUEUE_PROCESS }),
  },
];
