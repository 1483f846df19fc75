import { isBullMqModule, isNamedBullModule } from '../../internals/bull-modules.js';
import { readsMetadata, type Requirement } from '../../internals/requirements.js';
import { isEventEmitterModule, LISTENER_METADATA } from './listeners.js';

export const requirements: readonly Requirement[] = [
  {
    packageName: '@nestjs/event-emitter',
    effect: 'A locked `@OnEvent` method fails on a busy key, instead of waiting for it.',
    isMet: readsMetadata(isEventEmitterModule, { getEventHandlerMetadata: LISTENER_METADATA.eventEmitter }),
  },
  {
    packageName: '@nestjs/bullmq',
    effect: 'A locked listener of a worker or a queue can end the process if its key is busy.',
    isMet: readsMetadata(isBullMqModule, {
      getOnWorkerEventMetadata: LISTENER_METADATA.bullMqWorker,
      getOnQueueEventMetadata: LISTENER_METADATA.bullMqQueue,
    }),
  },
  {
    packageName: '@nestjs/bull',
    effect: 'A locked listener of a queue can end the process if its key is busy.',
    isMet: readsMetadata(isNamedBullModule, { getListenerMetadata: LISTENER_METADATA.bullQueue }),
  },
];
