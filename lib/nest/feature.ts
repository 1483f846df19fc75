import type { ModulesContainer } from '@nestjs/core';
import type { Caller } from './calls/method-call.js';
import type { NestModule } from './internals/container.js';
import type { Requirement } from './internals/requirements.js';
import type { LockedMethod } from './locked-method.js';

/**
 * What the shared code asks of each feature, in the order of the steps. A step that must come before or after that of
 * another feature is not here: the files for the start and the shutdown call it by name.
 */
export interface Feature {
  /** Called before Nest binds the handlers of the module. */
  prepare?(module: NestModule): void;
  /**
   * Called once for each locked method of a class, when all decorators have run.
   * @throws LockOptionsError for a misuse that would otherwise only fail at the first call
   */
  checkMethod?(method: LockedMethod, classPrototype: object): void;
  /** The start warns of each one that is not met. */
  readonly requirements?: readonly Requirement[];
  /** Wraps the places where another package calls the application. Called before the first hook. */
  observe?(modules: ModulesContainer): void;
  /** Called for each call of a locked method. Returns undefined if this feature has no part in it. */
  findCaller?(method: LockedMethod, instance: unknown, args: unknown[]): Caller | undefined;
}
