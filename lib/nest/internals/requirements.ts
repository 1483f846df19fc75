import { DiscoveryModule, ModuleRef, type ModulesContainer } from '@nestjs/core';
import { FACTORY_MEMBERS, instancesOf, modulesOf, providersOf, type NestModule } from './container.js';
import { canPrependFilter } from './exception-filters.js';
import { canMapResolverErrors } from './graphql-resolvers.js';
import { canFindPromises } from './subscriptions.js';

/** Private members of another package that one feature needs. */
export interface Requirement {
  readonly packageName: string;
  /** What doesn't work without them. */
  readonly effect: string;
  readonly isMet: (modules: ModulesContainer) => boolean;
}

/** Those of the shared code. Each feature lists its own. */
export const SHARED_REQUIREMENTS: readonly Requirement[] = [
  {
    packageName: '@nestjs/core',
    effect: 'Locked methods can fail on instances from `useFactory` and `useValue`.',
    isMet: providersHave(FACTORY_MEMBERS),
  },
  {
    packageName: '@nestjs/core',
    effect: 'A missing import of the lock module can go unnoticed until a locked method is called.',
    isMet: (modules) => modulesOf([...modules.values()][0]?.providers.get(ModuleRef)?.instance) !== undefined,
  },
  {
    packageName: '@nestjs/core',
    effect: 'A filter for all exceptions can get lock errors without their status, and send their keys to clients.',
    isMet: canPrependFilter,
  },
  {
    packageName: '@nestjs/graphql',
    effect: 'A field resolver can send the key of a lock to its client.',
    isMet: canMapResolverErrors,
  },
  {
    packageName: 'rxjs',
    effect: 'A caller that unsubscribes from a locked Observable can free its key while a promise still runs.',
    isMet: canFindPromises,
  },
];

/**
 * An optional package can't be imported. So this stores a value under each key, and asks the provider with which that
 * package reads its metadata. The module of the package is recognized by its public API, because that provider is private.
 * @param keys the metadata key for each method of that provider
 */
export function readsMetadata(
  isOfPackage: (module: NestModule) => boolean,
  keys: Readonly<Record<string, string>>,
): Requirement['isMet'] {
  const reads = (reader: object, [method, key]: [string, string]): boolean => {
    const sample = (): void => {};
    Reflect.defineMetadata(key, [{}], sample);
    return Boolean((reader as Record<string, ((target: object) => unknown) | undefined>)[method]?.(sample));
  };
  const isReader = (instance: object): boolean => Object.entries(keys).every((entry) => reads(instance, entry));
  return (modules) => {
    const found = [...modules.values()].filter((module) => usesDiscovery(module) && isOfPackage(module));
    return found.length === 0 || instancesOf(found).some(isReader);
  };
}

/** Of the modules of a package, only the one that looks for decorated methods reads their metadata. */
function usesDiscovery({ imports }: NestModule): boolean {
  return [...imports].some(({ metatype }) => metatype === DiscoveryModule);
}

export function providersHave(members: readonly string[]): Requirement['isMet'] {
  return (modules) => providersOf(modules.values()).every((wrapper) => members.every((member) => member in wrapper));
}
