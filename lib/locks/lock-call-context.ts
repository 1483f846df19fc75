import type { Runtime } from '../common/runtime.js';
import type { Capabilities } from '../stores/capabilities.js';
import type { LockStore } from '../stores/lock-store.js';
import type { Acquirer } from './acquiring/acquirer.js';
import type { Semaphores } from './acquiring/semaphore.js';
import type { StalledHolders } from './acquiring/stalled-holders.js';
import type { Waiters } from './acquiring/waiters.js';
import type { CompletedWork } from './completed-work.js';
import type { Deadlocks } from './deadlocks/deadlocks.js';
import type { ForcedReleases } from './holding/forced-releases.js';
import type { LeaseCheck } from './holding/lease-check.js';
import type { CallTracer, LockEventReporter } from './lock-events.js';
import type { LockLog, LockWarnings } from './lock-warnings.js';
import type { LockSettings } from './lock.options.js';
import type { Shutdown } from './shutdown/shutdown.js';
import type { Keepers } from './keeping/keepers.js';

/** What all calls of a manager share. */
export interface LockCallContext {
  readonly name: string;
  readonly tracer: CallTracer | undefined;
  readonly store: LockStore;
  readonly capabilities: Capabilities;
  readonly runtime: Runtime;
  readonly defaults: LockSettings;
  readonly log: Required<LockLog>;
  readonly acquirer: Acquirer;
  readonly completedWork: CompletedWork;
  readonly leaseCheck: LeaseCheck;
  readonly waiters: Waiters;
  readonly semaphores: Semaphores;
  readonly shutdown: Shutdown;
  readonly reporter: LockEventReporter;
  readonly warnings: LockWarnings;
  readonly keepers: Keepers;
  readonly deadlocks: Deadlocks;
  readonly forcedReleases: ForcedReleases;
  readonly stalledHolders: StalledHolders;
}
