import type { InjectionToken, Type } from '@nestjs/common';
import { ModuleRef, type LazyModuleLoader, type ModulesContainer } from '@nestjs/core';

export type NestModule = ModulesContainer extends Map<string, infer M> ? M : never;
export type InstanceWrapper = NestModule['providers'] extends Map<unknown, infer W> ? W : never;
type Factory = (...dependencies: unknown[]) => unknown;

const FACTORY_MEMBERS = ['isNotMetatype', 'isTransient', 'isDependencyTreeStatic', 'getStaticTransientInstances'];

/** Returns the instances of all classes. Values and results of factories can be proxies that throw outside of a request. */
export function instancesOf(modules: Iterable<NestModule>): object[] {
  return [...modules]
    .flatMap(({ providers }) => [...providers.values()])
    .flatMap(({ isNotMetatype, instance }) => (isNotMetatype || !instance ? [] : [instance]));
}

/** Returns the modules of the application. Undefined for a mock, as tools create it that mock all dependencies. */
export function modulesOf(moduleRef: unknown): ModulesContainer | undefined {
  if (!(moduleRef instanceof ModuleRef)) return undefined;
  return (moduleRef as unknown as { container?: { getModules?(): ModulesContainer } }).container?.getModules?.();
}

/**
 * Whether `Test.createTestingModule()` has created this module. If Nest renames it, a test without the lock module fails
 * at its start, with an error that names the import to add.
 */
export function isTestingModule({ metatype }: NestModule): boolean {
  return metatype.name === 'RootTestModule';
}

/** Returns what Nest would inject for `token` in `module`: its own provider, or one that an imported module exports. */
export function findProvider(module: NestModule, token: InjectionToken): InstanceWrapper | undefined {
  return module.providers.get(token) ?? findExportedProvider(module.imports, token, new Set());
}

function findExportedProvider(
  modules: Iterable<NestModule>,
  token: InjectionToken,
  visited: Set<NestModule>,
): InstanceWrapper | undefined {
  for (const module of modules) {
    if (visited.has(module)) continue;
    visited.add(module);
    const own = module.exports.has(token) ? module.providers.get(token) : undefined;
    const reexported = [...module.imports].filter((imported) => module.exports.has(imported.metatype));
    const found = own ?? findExportedProvider(reexported, token, visited);
    if (found) return found;
  }
  return undefined;
}

export function canBindFactories(wrapper: object): boolean {
  return FACTORY_MEMBERS.every((member) => member in wrapper);
}

export function canRecognizeAliases(wrapper: object): boolean {
  return 'isAlias' in wrapper;
}

/** Passes each instance of `useFactory` or `useValue` through `bind`. Nest has no hook for those that it creates later. */
export function onProvidedInstance(wrapper: InstanceWrapper, bind: (instance: unknown) => unknown): void {
  // Nest 10.0 has no `isFactory`. A value has no metatype.
  const isFactory = wrapper.isNotMetatype && Boolean(wrapper.metatype);
  if (!canBindFactories(wrapper) || !isFactory || (!wrapper.isTransient && wrapper.isDependencyTreeStatic()))
    return void bind(wrapper.instance);
  // Nest calls the factory again for each request, or for each provider that injects the instance.
  const factory = wrapper.metatype as Factory;
  wrapper.metatype = async (...dependencies: unknown[]) => bind(await factory(...dependencies));
  for (const transient of wrapper.getStaticTransientInstances()) bind(transient?.instance);
}

/**
 * Keeps a provider from changing the order of hooks in the modules that inject it. Nest sorts the hooks of a module by
 * the depth of each provider's dependencies, so an injected lock manager would move a class behind its neighbors.
 * Call it before the provider has its instance.
 */
export function excludeFromHookOrder(modules: ModulesContainer, token: InjectionToken): void {
  for (const { providers } of modules.values()) {
    const wrapper = providers.get(token);
    if (wrapper) pin(wrapper, 'hierarchyLevel', 0);
  }
}

/** Nest calls no lifecycle hooks for modules that the `LazyModuleLoader` loads. */
export function afterLazyLoad(loader: LazyModuleLoader, hook: () => Promise<void>): void {
  const load = loader.load.bind(loader);
  loader.load = (...args) => load(...args).then((loaded) => hook().then(() => loaded));
}

/** Looks at the class, because `moveToEnd` would create the property on the module itself. */
export function canOrderHooks(module: NestModule): boolean {
  return 'distance' in Object.getPrototypeOf(module);
}

/**
 * Puts a module at one end of the order of lifecycle hooks. Call it before the first hook.
 *
 * Nest has no API for that. It sorts the modules by their `distance`, and calls shutdown hooks in this order in version
 * 10, and in reverse since version 11. Since version 12.8, their `hooksPriority` counts before the distance.
 */
export function moveToEnd(modules: ModulesContainer, type: Type, end: 'startsFirst' | 'startsLast'): void {
  const rank = end === 'startsFirst' ? Infinity : -Infinity;
  for (const module of modules.values()) {
    if (module.metatype !== type) continue;
    module.distance = rank;
    pin(module, 'hooksPriority', rank);
  }
}

/** Sets a property that Nest assigns later, and ignores that assignment. */
function pin(owner: object, property: string, value: number): void {
  Object.defineProperty(owner, property, { get: () => value, set: () => {}, configurable: true });
}
