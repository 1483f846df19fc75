import type * as api from '@opentelemetry/api';

/** The name of the instrumentation scope, for the meter and the tracer. */
export const SCOPE = 'nestjs-fenced-lock';

/** No published type may refer to this, because it would make the optional package a required one. */
export type OpenTelemetryApi = typeof api;

/** Bundlers accept a missing package only if the `import()` is directly in the `try` block. */
export async function loadOpenTelemetryApi(): Promise<OpenTelemetryApi | undefined> {
  try {
    return await import('@opentelemetry/api');
  } catch {
    return undefined;
  }
}
