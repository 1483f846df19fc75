import { BaseExceptionFilter, NestApplication, NestApplicationContext, NestFactory } from '@nestjs/core';
import { BaseExceptionFilterContext } from '@nestjs/core/exceptions/base-exception-filter-context.js';
import { RouterExecutionContext } from '@nestjs/core/router/router-execution-context.js';
import { RouterResponseController } from '@nestjs/core/router/router-response-controller.js';
import { patch, type Around } from '../../common/patch.js';

interface SharedMethod {
  /** Missing for a class of an optional package, which can't be imported. */
  readonly owner?: object;
  /** What doesn't work if the owner lacks the method. Missing if a check of the effect notices that, or nothing needs to. */
  readonly effectIfMissing?: string;
}

export const UNSETTLED_MESSAGES =
  'A refused message can stay unacknowledged, and a shutdown can drop the answer of a message handler.';

/** The patched methods that all applications of a process share. docs/compatibility.md says when each one is patched. */
export const SHARED_METHODS: Readonly<Record<string, SharedMethod>> = {
  callInitHook: { owner: NestApplicationContext.prototype },
  callBootstrapHook: { owner: NestApplicationContext.prototype },
  callDestroyHook: { owner: NestApplicationContext.prototype },
  callBeforeShutdownHook: { owner: NestApplicationContext.prototype },
  callShutdownHook: { owner: NestApplicationContext.prototype },
  selectContextModule: { owner: NestApplicationContext.prototype, effectIfMissing: UNSETTLED_MESSAGES },
  createNestInstance: { owner: NestFactory },
  connectMicroservice: { owner: NestApplication.prototype },
  createContext: { owner: BaseExceptionFilterContext.prototype },
  catch: { owner: BaseExceptionFilter.prototype },
  getMetadata: { owner: RouterExecutionContext.prototype },
  create: { owner: RouterExecutionContext.prototype },
  sse: {
    owner: RouterResponseController.prototype,
    effectIfMissing:
      'An `@Sse()` route can send the key of a lock to its client, and fails if it is async and skipped.',
  },
  handleRequest: {},
  waitUntilFinished: {},
  then: {},
};

const patchedNames = new WeakMap<object, Set<string>>();

/** Patches a method of the table, unless an earlier application has. So `around` must not depend on one application. */
export function patchShared<T extends object, K extends keyof T & string = keyof T & string>(
  name: K,
  around: Around<T, K>,
  foundOwner?: T,
): void {
  const owner = (SHARED_METHODS[name]!.owner as T | undefined) ?? foundOwner!;
  if (claimShared(name, owner)) patch(owner, name, around);
}

/** Returns whether the caller has to patch this method of the table, because no earlier application has. */
export function claimShared(name: string, owner: object): boolean {
  const names = patchedNames.getOrInsertComputed(owner, () => new Set());
  const isFirst = !names.has(name);
  names.add(name);
  return isFirst;
}
