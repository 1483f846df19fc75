import { SCHEDULER_TYPE } from '../../internals/handler-metadata.js';
import { readsMetadata, type Requirement } from '../../internals/requirements.js';
import { SCHEDULE_CRON_OPTIONS, SCHEDULE_INTERVAL_OPTIONS, SCHEDULER_NAME } from './schedule-metadata.js';
import { isSchedulerModule } from './scheduler.js';

export const requirements: readonly Requirement[] = [
  {
    packageName: '@nestjs/schedule',
    effect: 'Locked `@Cron` and `@Interval` methods can run on each instance in turn.',
    isMet: readsMetadata(isSchedulerModule, {
      getSchedulerType: SCHEDULER_TYPE,
      getSchedulerName: SCHEDULER_NAME,
      getCronMetadata: SCHEDULE_CRON_OPTIONS,
      getIntervalMetadata: SCHEDULE_INTERVAL_OPTIONS,
    }),
  },
];
