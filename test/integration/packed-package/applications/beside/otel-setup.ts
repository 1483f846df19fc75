import { context, propagation, trace } from '@opentelemetry/api';
import { AsyncLocalStorageContextManager } from '@opentelemetry/context-async-hooks';
import { W3CTraceContextPropagator } from '@opentelemetry/core';
import { OTLPTraceExporter } from '@opentelemetry/exporter-trace-otlp-http';
import { HttpInstrumentation } from '@opentelemetry/instrumentation-http';
import { BatchSpanProcessor, TracerProvider } from '@opentelemetry/sdk-trace';
import { createRequire } from 'node:module';

// This setup has no resource detectors, which would ask for the metadata of a cloud.
const exporter = new OTLPTraceExporter({ url: `${JSON.parse(process.env['SETTINGS']!).collectorUrl}/v1/traces` });
const processor = new BatchSpanProcessor({ exporter, scheduledDelayMillis: 100 });
context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable());
propagation.setGlobalPropagator(new W3CTraceContextPropagator());
trace.setGlobalTracerProvider(new TracerProvider({ spanProcessors: [processor] }));
new HttpInstrumentation().enable();
// The instrumentation patches the module at its next `require`.
createRequire(import.meta.url)('http');
