import { LockOptionsError } from '../../common/errors.js';
import { formatDuration } from '../../common/format-duration.js';
import { stackOf } from '../../common/redact.js';
import { startPause, systemRuntime } from '../../common/runtime.js';
import type { LeaderCallbacks, LeaderElectionOptions } from '../../locks/leader-election.js';
import type { LockManager } from '../../manager/lock-manager.js';
import { toSpellings } from '../../locks/key-spellings.js';
import { LONGEST_LABEL, withSettings } from '../../locks/lock.options.js';
import { electionOf } from './leader-election.decorator.js';
import type { InstanceWrapper, NestModule } from '../internals/container.js';
import { createLogger } from '../logger.js';

const logger = createLogger('DistributedLockModule');

/** The instance that takes part in the election for each key. Two lock modules of a test can share their manager. */
const participants = new WeakMap<LockManager, Map<string, object>>();

/** Nothing shows whether a bootstrap hook waits for a leadership. If it does, the application starts after this time. */
const LONGEST_STARTUP_MS = 10_000;

interface Participant {
  readonly manager: LockManager;
  readonly key: string;
  readonly options: LeaderElectionOptions;
  readonly instance: LeaderCallbacks;
}

/**
 * Starts the elections of `@LeaderElection` after all bootstrap hooks. Before that, a leader may lack connections, and
 * its events may have no listeners.
 */
export class LeaderElections {
  private readonly waiting: Participant[] = [];
  private hasStarted = false;
  private cancelTimer: (() => void) | undefined;

  /** @throws LockOptionsError at once for a class that can't take part. Then none of the providers takes part. */
  add(providers: readonly InstanceWrapper[], manager: LockManager): Promise<void> | undefined {
    const added = toParticipants(providers, manager);
    if (added.length === 0 || !manager.takesPartInElections) return undefined;
    this.waiting.push(...added);
    if (this.hasStarted) return this.start();
    this.cancelTimer ??= startPause(systemRuntime, () => this.startDuringHooks(), LONGEST_STARTUP_MS);
    return undefined;
  }

  /** Must be called after the last bootstrap hook. */
  async start(): Promise<void> {
    this.hasStarted = true;
    this.cancelTimer?.();
    const starting = this.waiting.splice(0).filter(({ manager }) => !manager.context.shutdown.hasStarted);
    await Promise.all(starting.map(({ manager, key, options, instance }) => manager.elect(key, options, instance)));
  }

  onModuleDestroy(): void {
    this.cancelTimer?.();
  }

  private startDuringHooks(): void {
    logger.warn(
      `The elections of @LeaderElection begin now, although the onApplicationBootstrap hooks have not ended within ${formatDuration(LONGEST_STARTUP_MS)}. ` +
        'So a leader can run before the application is ready. Move slow work into onModuleInit. ' +
        'If a hook waits for a leadership, start that election in the hook with `locks.elect()`.',
    );
    this.start().catch((error: unknown) => logger.error(stackOf(error)));
  }
}

/** Returns the providers of classes with `@LeaderElection` and this manager. */
export function findElections(modules: Iterable<NestModule>, manager: string | undefined): InstanceWrapper[] {
  return [...modules]
    .flatMap(({ providers, controllers }) => [...providers.values(), ...controllers.values()] as InstanceWrapper[])
    .filter(({ isAlias, instance }) => {
      const election = !isAlias && typeof instance === 'object' && instance !== null && electionOf(instance as object);
      return election && election.manager === manager;
    });
}

function toParticipants(providers: readonly InstanceWrapper[], manager: LockManager): Participant[] {
  const keys = new Map(participants.get(manager));
  const added = providers.flatMap((provider) => {
    const instance = provider.instance as LeaderCallbacks;
    const { key: template, options } = electionOf(instance)!;
    if (provider.isTransient || !provider.isDependencyTreeStatic()) {
      throw misuse(instance, 'it is request-scoped or transient, so it has no single instance; make it a singleton.');
    }
    if (typeof instance.onLeadershipAcquired !== 'function') {
      throw misuse(instance, 'it has no method onLeadershipAcquired(lock), which the leader runs; add it.');
    }
    const { name: key, plain = key } = template.spell([], instance);
    const other = keys.get(plain);
    if (other === instance) return [];
    if (other) {
      const remedy = `${nameOf(other)} has the same key ${JSON.stringify(plain)}, so only one of the two could ever lead. Give each its own key, and provide each class in one module.`;
      throw misuse(instance, remedy);
    }
    keys.set(plain, instance);
    const labeled = { label: template.template.slice(0, LONGEST_LABEL), ...options };
    const spellings = plain === key ? undefined : toSpellings(key, plain);
    return [{ manager, key, options: withSettings(labeled, { spellings }), instance }];
  });
  participants.set(manager, keys);
  return added;
}

function misuse(instance: object, remedy: string): LockOptionsError {
  return new LockOptionsError('use of @LeaderElection on', nameOf(instance), remedy);
}

function nameOf(instance: object): string {
  return (Object.getPrototypeOf(instance) as object).constructor.name || 'an anonymous class';
}
