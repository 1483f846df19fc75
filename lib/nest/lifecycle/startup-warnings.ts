import type { Telemetry } from '../../telemetry/telemetry.js';
import { createLogger } from '../logger.js';

const NO_PROVIDER =
  '`telemetry` is true, but OpenTelemetry has neither a meter provider nor a tracer provider, so nothing is reported. ' +
  'Start an OpenTelemetry SDK before the application. If you use prom-client, see docs/operations.md#prom-client.';

const logger = createLogger('DistributedLockModule');

/** Warns of module options that don't do what the application expects, once for all of its lock modules. */
export class StartupWarnings {
  private readonly telemetries: Telemetry[] = [];

  /** @internal */
  add(telemetry: Telemetry | undefined): void {
    if (telemetry) this.telemetries.push(telemetry);
  }

  /** Call this after all startup hooks, because one of them may set up OpenTelemetry. */
  applicationStarted(): void {
    for (const telemetry of this.telemetries) telemetry.startPendingMetrics();
    if (this.telemetries.some((telemetry) => !telemetry.hasProvider())) logger.warn(NO_PROVIDER);
  }
}
