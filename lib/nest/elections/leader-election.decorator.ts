import { LockOptionsError } from '../../common/errors.js';
import type { LeaderElectionOptions, OnLeadershipAcquired } from '../../locks/leader-election.js';
import { toElectionSettings } from '../../locks/lock.options.js';
import { injectManager } from '../manager-injection.js';
import { KeyTemplate } from '../decorators/key-template.js';

/** Options of `@LeaderElection`. */
export interface LeaderElectionDecoratorOptions extends LeaderElectionOptions {
  /** The `name` of the lock manager in `DistributedLockModule.forRoot()`. Default: the manager without a name. */
  readonly manager?: string;
}

/** The election of a class with `@LeaderElection`. */
export interface ElectionDefinition {
  readonly key: KeyTemplate;
  readonly manager: string | undefined;
  readonly options: LeaderElectionOptions;
}

const ELECTION = Symbol.for('nestjs-fenced-lock: leader election');

/**
 * Makes one instance of the application the leader, which runs `onLeadershipAcquired(lock)` of the class. When it stops,
 * crashes or loses its connection, another instance becomes the leader. A former leader can still be running, for
 * example after a freeze, so protect important data with a guarded write.
 *
 * ```ts
 * @Injectable()
 * @LeaderElection('feed', { ttl: '15s' })
 * export class Feed implements OnLeadershipAcquired {
 *   async onLeadershipAcquired({ signal }: Lock) {
 *     while (!signal.aborted) {
 *       await this.poll();
 *       await setTimeout(1000, undefined, { signal }); // from node:timers/promises
 *     }
 *   }
 * }
 * ```
 *
 * The election begins after all `onApplicationBootstrap` hooks, but waits for them for at most 10 s.
 * @param key `'feed'`, or with a property of the instance: `'feed:{this.name}'`
 * @throws LockOptionsError when the class is declared, for an invalid key or option. The application doesn't start if the
 *   class has no `onLeadershipAcquired`, or if another provider has the same key.
 */
export function LeaderElection(
  key: string,
  { manager, ...options }: LeaderElectionDecoratorOptions = {},
): (target: abstract new (...args: any[]) => OnLeadershipAcquired) => void {
  const template = new KeyTemplate(key);
  if (template.arguments.length > 0) {
    throw new LockOptionsError('key template', key, 'a leader election has no arguments; use {this.name}.');
  }
  toElectionSettings(options);
  return (target) => {
    const { prototype } = target;
    Reflect.defineMetadata(ELECTION, { key: template, manager, options } satisfies ElectionDefinition, prototype);
    injectManager(prototype as object, manager);
  };
}

/** Returns the election in which an instance takes part. Subclasses inherit it. */
export function electionOf(instance: object): ElectionDefinition | undefined {
  return Reflect.getMetadata(ELECTION, instance) as ElectionDefinition | undefined;
}
