import { setTimeout as sleep } from 'node:timers/promises';
import type { Adapter } from './adapters.js';
import type { LimitName } from './limits.js';
import type { Experiment } from './experiment.js';

export interface Fault {
  readonly id: string;
  /** The name in docs/reports/reliability.md. */
  readonly title: string;
  /** Details of the fault, for readers of this file. */
  readonly description: string;
  readonly appliesTo: (adapter: Adapter) => boolean;
  /** The limits for this package. */
  readonly limits: (adapter: Adapter) => readonly LimitName[];
  /** Runs the whole experiment, from the start of the workers to their end. */
  run(experiment: Experiment): Promise<void>;
}

export const usesRedis = ({ backend }: Adapter): boolean => ['redis', 'single redis', 'both', 'none'].includes(backend);
export const usesSeveralNodes = ({ backend }: Adapter): boolean => ['redis', 'both'].includes(backend);
export const usesPostgres = ({ backend }: Adapter): boolean => ['postgres', 'both'].includes(backend);
export const any = (): boolean => true;

/** Runs the usual phases: baseline, fault, recovery. The first worker holds the lock during the fault, unless `held` is false. */
export async function runFault(
  experiment: Experiment,
  {
    held = true,
    begin,
    lastsMs = 0,
    end = async () => undefined,
  }: { held?: boolean; begin: () => Promise<void> | void; lastsMs?: number; end?: () => Promise<unknown> },
): Promise<void> {
  await experiment.startWorkers();
  await experiment.recordBaseline();
  if (held) await experiment.holdLock();
  experiment.faultStarted();
  await begin();
  await sleep(lastsMs);
  await end();
  experiment.faultEnded();
  // This has no effect if the holder was notified of a loss, because it has ended its work then.
  if (held && experiment.holder.alive) experiment.holder.send({ do: 'write' });
  await experiment.recover();
}
