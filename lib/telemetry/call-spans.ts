import type { Span } from '@opentelemetry/api';
import { summaryOf } from '../common/redact.js';
import { LockBusyError, LockError } from '../common/errors.js';
import { parallelOption } from '../common/lock-key.js';
import type { Clock } from '../common/runtime.js';
import type { CallProgress, CallTracer, TracedCall } from '../locks/lock-events.js';
import type { Lock } from '../locks/lock.js';
import { type OpenTelemetryApi, SCOPE } from './opentelemetry-api.js';

/** Creates a span for each call under a lock. Spans don't contain keys, which may contain personal data. */
export class CallSpans implements CallTracer {
  constructor(
    private readonly otel: Pick<OpenTelemetryApi, 'trace' | 'SpanStatusCode'>,
    private readonly clock: Clock,
  ) {}

  trace<T>({ manager, label, keys }: TracedCall, run: (progress: CallProgress) => Promise<T>): Promise<T> {
    const attributes = { 'lock.manager': manager, 'lock.label': label ?? '', 'lock.keys': keys.length };
    const name = label === undefined ? 'lock' : `lock ${label}`;
    return this.otel.trace.getTracer(SCOPE).startActiveSpan(name, { attributes }, (span) => this.#record(span, run));
  }

  async #record<T>(span: Span, run: (progress: CallProgress) => Promise<T>): Promise<T> {
    const startedAt = this.clock.monotonic();
    let grantedAt: number | undefined;
    const granted = (lock: Lock): void => {
      grantedAt = this.clock.monotonic();
      span.addEvent('granted');
      span.setAttribute('lock.wait_ms', grantedAt - startedAt);
      if (parallelOption(lock) === undefined) span.setAttribute('lock.fencing_token', lock.fencingToken);
    };
    try {
      const result = await run({ granted });
      span.setAttribute('lock.outcome', 'done');
      return result;
    } catch (error) {
      this.#recordError(span, error);
      throw error;
    } finally {
      if (grantedAt === undefined) span.setAttribute('lock.wait_ms', this.clock.monotonic() - startedAt);
      else span.setAttribute('lock.hold_ms', this.clock.monotonic() - grantedAt);
      span.end();
    }
  }

  #recordError(span: Span, error: unknown): void {
    const outcome = error instanceof LockError ? error.code.toLowerCase().replace(/^lock_/, '') : 'error';
    span.setAttribute('lock.outcome', outcome);
    if (error instanceof LockBusyError) return;
    // The full message of a lock error contains its key.
    const message = error instanceof LockError ? error.code : summaryOf(error);
    span.setStatus({ code: this.otel.SpanStatusCode.ERROR, message });
  }
}
