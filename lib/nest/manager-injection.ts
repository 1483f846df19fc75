import { Inject, Optional } from '@nestjs/common';
import { ModuleRef, type ModulesContainer } from '@nestjs/core';
import { LockOptionsError } from '../common/errors.js';
import {
  importOf,
  lockManagerToken,
  managerProperty,
  testingImportOf,
} from './decorators/inject-lock-manager.decorator.js';
import {
  findModule,
  findProvider,
  isTestingModule,
  membersOf,
  modulesOf,
  type InstanceWrapper,
  type NestModule,
} from './internals/container.js';
import { hideIncompleteProperties } from './internals/dependencies.js';

/** The names of the lock managers that a class needs. Subclasses inherit them. */
const MANAGERS = Symbol.for('nestjs-fenced-lock: managers of a class');
const MANAGER_CHECK = Symbol.for('nestjs-fenced-lock: check of the managers');

/**
 * Makes Nest inject the lock manager into all instances of the class. It is optional, so that a test without the lock
 * module can create the class. No hook of this package runs without that module, so a setter checks the application.
 */
export function injectManager(prototype: object, manager: string | undefined): void {
  const managers = managersOf(prototype);
  if (managers.includes(manager)) return;
  Reflect.defineMetadata(MANAGERS, [...managers, manager], prototype);
  Inject(lockManagerToken(manager))(prototype, managerProperty(manager));
  Optional()(prototype, managerProperty(manager));
  if (managers.length > 0) return;
  Inject(ModuleRef)(prototype, MANAGER_CHECK);
  Object.defineProperty(prototype, MANAGER_CHECK, { set: checkInstance, configurable: true });
}

/** Gets a `ModuleRef`, because a dependency on the `ModulesContainer` would change the order of hooks. */
function checkInstance(this: object, moduleRef: unknown): void {
  if (managersOf(this).every((manager) => managerProperty(manager) in this)) return;
  const modules = modulesOf(moduleRef);
  // Another module can belong to a lazy load that is still running, or to one that has failed.
  const module = modules && findModule(modules, moduleRef);
  if (module) refuseMissingManagers(modules, [module]);
}

/** @throws LockOptionsError if a class of an application can't inject its lock manager. In a test, only its calls fail. */
export function refuseMissingManagers(modules: ModulesContainer, selected: Iterable<NestModule>): void {
  if ([...modules.values()].some(isTestingModule)) return;
  for (const module of selected) {
    for (const wrapper of membersOf(module)) {
      for (const manager of managersOfProvider(wrapper)) {
        if (findProvider(module, lockManagerToken(manager))) continue;
        const remedy =
          explainHiddenManager(modules, manager) ??
          `in a test, import ${testingImportOf(manager)} from nestjs-fenced-lock/testing; ` +
            `in the application, import ${importOf(manager)} in the root module.`;
        throw new LockOptionsError(
          'use of a lock in',
          wrapper.metatype!.name,
          `its module can't inject the lock manager; ${remedy}`,
        );
      }
    }
  }
}

/** Makes Nest inject all properties into each instance of a class with a lock, also if it creates several at once. */
export function completeInjections(module: NestModule): void {
  for (const wrapper of [...membersOf(module), ...module.middlewares.values()]) {
    if (managersOfProvider(wrapper).length > 0) hideIncompleteProperties(wrapper, module);
  }
}

/** Returns the advice for a module that can't inject a lock manager. Undefined if the application has no such manager. */
export function explainHiddenManager(modules: ModulesContainer, manager: string | undefined): string | undefined {
  const owners = [...modules.values()].filter(({ exports }) => exports.has(lockManagerToken(manager)));
  if (owners.length === 0) return undefined;
  const remedy = `move ${importOf(manager)} into a module with \`exports: [DistributedLockModule]\`, and import that module wherever a class has a lock.`;
  return owners.some(({ isGlobal }) => isGlobal)
    ? `before Nest 10.1, a lazy module can't use global modules. Update @nestjs/core, or ${remedy}`
    : `${importOf(manager)} is not global. Remove \`isGlobal: false\`, or ${remedy}`;
}

function managersOfProvider({ metatype, isNotMetatype }: InstanceWrapper): readonly (string | undefined)[] {
  return isNotMetatype || !metatype?.prototype ? [] : managersOf(metatype.prototype as object);
}

function managersOf(target: object): readonly (string | undefined)[] {
  return (Reflect.getMetadata(MANAGERS, target) as (string | undefined)[] | undefined) ?? [];
}
