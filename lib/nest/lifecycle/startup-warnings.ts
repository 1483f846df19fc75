import { MemoryStore } from '../../stores/memory.store.js';
import type { Telemetry } from '../../telemetry/telemetry.js';
import type { LockModuleSettings } from '../distributed-lock.options.js';
import { createLogger } from '../logger.js';

const MEMORY_IN_PRODUCTION =
  'Locks are in a MemoryStore, although NODE_ENV is production. They exclude only calls in this process, so a second instance ' +
  'runs the same work, also during a deploy. Replace `store` with `nodes: [url]`, and give all instances the same Redis.';

const NO_PROVIDER =
  '`telemetry` is true, but OpenTelemetry has neither a meter provider nor a tracer provider, so nothing is reported. ' +
  'Start an OpenTelemetry SDK before the application. If you use prom-client, see docs/operations.md#prom-client.';

const logger = createLogger('DistributedLockModule');

/** Warns of module options that don't do what the application expects, once for all of its lock modules. */
export class StartupWarnings {
  private readonly telemetries: Telemetry[] = [];
  private hasMemoryStore = false;

  /** @internal */
  add({ source }: LockModuleSettings, telemetry: Telemetry | undefined): void {
    if ('store' in source && source.store instanceof MemoryStore) this.hasMemoryStore = true;
    if (telemetry) this.telemetries.push(telemetry);
  }

  /** Call this after all startup hooks, because one of them may set up OpenTelemetry. */
  applicationStarted(): void {
    if (this.hasMemoryStore && process.env['NODE_ENV'] === 'production') logger.warn(MEMORY_IN_PRODUCTION);
    for (const telemetry of this.telemetries) telemetry.startPendingMetrics();
    if (this.telemetries.some((telemetry) => !telemetry.hasProvider())) logger.warn(NO_PROVIDER);
  }
}
