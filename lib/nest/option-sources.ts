import { Scope } from '@nestjs/common';
import type { ModulesContainer } from '@nestjs/core';
import { LockOptionsError } from '../common/errors.js';
import { lockManagerToken, managerProperty } from './decorators/inject-lock-manager.decorator.js';
import { findModule, type InstanceWrapper } from './internals/container.js';
import { dependenciesOf, isAlwaysAwaited, noticesLongCycles } from './internals/dependencies.js';
import { createLogger } from './logger.js';

const logger = createLogger('DistributedLockModule');

/**
 * Checks the providers that the options of `forRootAsync()` depend on. It must not inject the options, because Nest may
 * never provide them.
 * @throws LockOptionsError if the start would never end.
 */
export function checkOptionSources(modules: ModulesContainer, moduleRef: unknown, name: string | undefined): void {
  const manager = findModule(modules, moduleRef)?.providers.get(lockManagerToken(name));
  if (!manager) return;
  const scoped = [...findSources(manager)].find(([{ scope }]) => scope === Scope.REQUEST);
  if (scoped) {
    // The path begins with the provider of the options.
    const path = scoped[1].slice(1).join(' → ');
    return logger.error(
      `The options of forRootAsync() depend on a request-scoped provider: ${path}. Each instance keeps the options of its first request, ` +
        'so locks may not exclude each other. No leader is elected, and a shutdown waits for no locked work. ' +
        'Inject only singletons there, and put the tenant into your lock keys.',
    );
  }
  const [user] = findUsers(manager, isAlwaysAwaited);
  if (!user || noticesLongCycles(manager)) return;
  throw new LockOptionsError(
    'dependency of forRootAsync()',
    String(user.name),
    'it has a lock or injects the lock manager, which needs these options first, so the start would never end. ' +
      "Move the methods that lock to a provider that the options don't depend on.",
  );
}

/** If Nest notices that the options depend on a class with a lock, it creates that class without the lock manager. */
export function bindOptionSources(modules: ModulesContainer, moduleRef: unknown, name: string | undefined): void {
  const manager = findModule(modules, moduleRef)?.providers.get(lockManagerToken(name));
  if (!manager) return;
  const property = { value: manager.instance as unknown, configurable: true, writable: true };
  for (const user of findUsers(manager).filter(({ isNotMetatype }) => !isNotMetatype)) {
    const instances: unknown[] = [user.instance, ...user.getStaticTransientInstances().map((each) => each?.instance)];
    // An instance can be frozen. Then only its locked calls fail.
    for (const instance of instances) Reflect.defineProperty(Object(instance), managerProperty(name), property);
  }
}

/** Returns the sources of the manager that need it themselves. */
function findUsers(manager: InstanceWrapper, isFollowed?: (source: InstanceWrapper) => boolean): InstanceWrapper[] {
  return [...findSources(manager, isFollowed).keys()].filter((source) => dependenciesOf(source).includes(manager));
}

/** Returns all providers that the manager depends on, each with the names of the providers on the way to it. */
function findSources(
  manager: InstanceWrapper,
  isFollowed: (source: InstanceWrapper) => boolean = () => true,
): Map<InstanceWrapper, string[]> {
  const paths = new Map<InstanceWrapper, string[]>([[manager, []]]);
  // The loop also visits the providers that it adds.
  for (const [wrapper, path] of paths) {
    for (const source of dependenciesOf(wrapper).filter(isFollowed)) {
      if (!paths.has(source)) paths.set(source, [...path, String(source.name)]);
    }
  }
  return paths;
}
