import { OpenTelemetryModule, Span, TraceService } from 'nestjs-otel';
import { serve } from './shop.js';

await serve({
  imports: [OpenTelemetryModule.forRoot()],
  record(name, work, app) {
    const span = app.get(TraceService).startSpan(name);
    return work().finally(() => span.end());
  },
  Traced: () => Span() as MethodDecorator,
});
