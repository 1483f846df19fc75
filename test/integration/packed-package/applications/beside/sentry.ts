import { APP_FILTER } from '@nestjs/core';
import { SentryTraced, startSpan } from '@sentry/nestjs';
import { SentryGlobalFilter, SentryModule } from '@sentry/nestjs/setup';
import { serve } from './shop.js';

await serve({
  imports: [SentryModule.forRoot()],
  providers: [{ provide: APP_FILTER, useClass: SentryGlobalFilter }],
  record: (name, work) => startSpan({ name }, work),
  Traced: () => SentryTraced() as MethodDecorator,
});
