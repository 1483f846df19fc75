/** The name of the instrumentation scope, for the meter and the tracer. */
export const SCOPE = 'nestjs-fenced-lock';

// The parts of `@opentelemetry/api` that are used here. Its own types would make the optional package a required one.

export type Attributes = Record<string, string | number | boolean>;

export interface Counter {
  add(value: number, attributes: Attributes): void;
}

export interface Histogram {
  record(value: number, attributes: Attributes): void;
}

/** Calls `callback` each time the metrics are collected. */
export interface ObservableGauge {
  addCallback(callback: GaugeCallback): void;
}

type GaugeCallback = (result: { observe(value: number, attributes: Attributes): void }) => Promise<void>;

interface InstrumentOptions {
  readonly description: string;
  readonly unit: string;
  readonly advice?: { readonly explicitBucketBoundaries: number[] };
}

export interface Meter {
  createCounter(name: string, options: InstrumentOptions): Counter;
  createHistogram(name: string, options: InstrumentOptions): Histogram;
  createUpDownCounter(name: string, options: InstrumentOptions): Counter;
  createObservableGauge(name: string, options: InstrumentOptions): ObservableGauge;
}

export interface Span {
  setAttribute(name: string, value: string | number | boolean): unknown;
  setStatus(status: { readonly code: number; readonly message?: string }): unknown;
  addEvent(name: string, attributes?: Attributes): unknown;
  end(): void;
}

export interface Tracer {
  startActiveSpan<T>(name: string, options: { readonly attributes: Attributes }, run: (span: Span) => T): T;
}

export interface OpenTelemetryApi {
  readonly metrics: { getMeter(name: string): Meter };
  readonly trace: { getTracer(name: string): Tracer };
  readonly SpanStatusCode: { readonly ERROR: number };
  /** The class of all tracers while no tracer provider is registered. */
  readonly ProxyTracer: new (...args: never[]) => object;
  /** Returns the one meter that all scopes get while no meter provider is registered. */
  createNoopMeter(): Meter;
}

/** Bundlers accept a missing package only if the `import()` is directly in the `try` block. */
export async function loadOpenTelemetryApi(): Promise<OpenTelemetryApi | undefined> {
  try {
    return await import('@opentelemetry/api');
  } catch {
    return undefined;
  }
}
