import type { InjectionToken } from '@nestjs/common';
import { MetadataScanner, ModuleRef, type LazyModuleLoader, type ModulesContainer } from '@nestjs/core';
import { patch } from '../../common/patch.js';

export type NestModule = ModulesContainer extends Map<string, infer M> ? M : never;
export type InstanceWrapper = NestModule['providers'] extends Map<unknown, infer W> ? W : never;
type Factory = (...dependencies: unknown[]) => unknown;

const boundFactories = new WeakSet<InstanceWrapper>();

export const FACTORY_MEMBERS = ['isNotMetatype', 'isTransient', 'getStaticTransientInstances'];

export function providersOf(modules: Iterable<NestModule>): InstanceWrapper[] {
  return [...modules].flatMap(({ providers }) => [...providers.values()]);
}

/** Returns the controllers, the providers, and the guards, pipes and the like. */
export function membersOf({ controllers, providers, injectables }: NestModule): InstanceWrapper[] {
  return [...controllers.values(), ...providers.values(), ...injectables.values()];
}

/** Returns the instances of all classes. Values and results of factories can be proxies that throw outside of a request. */
export function instancesOf(modules: Iterable<NestModule>): object[] {
  return providersOf(modules).flatMap(({ isNotMetatype, instance }) => (isNotMetatype || !instance ? [] : [instance]));
}

/** Finds the providers of an optional package by their members, because their classes can't be imported. */
export function instancesWith<T>(modules: Iterable<NestModule>, ...members: (keyof T & string)[]): (T & object)[] {
  return instancesOf(modules).filter((instance) => members.every((member) => member in instance)) as (T & object)[];
}

/** Returns what the providers supply, each once. Unlike `instancesOf`, this includes values and results of factories. */
export function providedValues(modules: Iterable<NestModule>): unknown[] {
  return [...new Set(providersOf(modules).map(readInstance))];
}

function readInstance(wrapper: InstanceWrapper): unknown {
  try {
    return wrapper.instance;
  } catch {
    // In Nest 10.4, this getter overflows the stack for a provider that a lazy load has failed to create.
    return undefined;
  }
}

/** Only the modules of the start count, because Nest gives a lazy module no routes and no message handlers. */
export function hasControllerMethod(modules: ModulesContainer, matches: (method: object) => boolean): boolean {
  const controllers = [...modules.values()].flatMap((module) => [...module.controllers.values()]);
  return controllers.some(({ metatype }) => {
    const prototype = (metatype?.prototype ?? {}) as Record<string, object>;
    return new MetadataScanner().getAllMethodNames(prototype).some((name) => matches(prototype[name]!));
  });
}

/** Returns the modules of the application. Undefined for a mock, as tools create it that mock all dependencies. */
export function modulesOf(moduleRef: unknown): ModulesContainer | undefined {
  if (!(moduleRef instanceof ModuleRef)) return undefined;
  return (moduleRef as unknown as { container?: { getModules?(): ModulesContainer } }).container?.getModules?.();
}

/** Returns the module that a `ModuleRef` stands for. */
export function findModule(modules: ModulesContainer, moduleRef: unknown): NestModule | undefined {
  return [...modules.values()].find(({ providers }) => providers.get(ModuleRef)?.instance === moduleRef);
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

/**
 * Passes each instance of `useFactory` or `useValue` through `bind`. Nest has no hook for those that it creates later.
 * A further call passes the existing instances again, because a factory can have been running during the first one.
 */
export function onProvidedInstance(wrapper: InstanceWrapper, bind: (instance: unknown) => unknown): void {
  // Nest 10.0 has no `isFactory`. A value has no metatype.
  const isFactory = wrapper.isNotMetatype && Boolean(wrapper.metatype);
  // A request-scoped factory has no instance. Nest remembers the result of `isDependencyTreeStatic()`, which is wrong
  // while a lazy load is still resolving the dependencies.
  const isSingleton = !wrapper.isTransient && wrapper.instance != null;
  if (!isFactory || isSingleton || !FACTORY_MEMBERS.every((member) => member in wrapper))
    return void bind(wrapper.instance);
  for (const transient of wrapper.getStaticTransientInstances()) bind(transient?.instance);
  if (boundFactories.has(wrapper)) return;
  boundFactories.add(wrapper);
  // Nest calls the factory again for each request, or for each provider that injects the instance.
  const factory = wrapper.metatype as Factory;
  wrapper.metatype = async (...dependencies: unknown[]) => bind(await factory(...dependencies));
}

/**
 * Keeps a provider from changing the order of hooks in the modules that inject it. Nest sorts the hooks of a module by
 * the depth of each provider's dependencies, so an injected lock manager would move a class behind its neighbors.
 * Call it before the provider has its instance.
 */
export function excludeFromHookOrder(modules: ModulesContainer, token: InjectionToken): void {
  for (const { providers } of modules.values()) {
    const wrapper = providers.get(token);
    // Nest assigns the level later.
    if (wrapper) Object.defineProperty(wrapper, 'hierarchyLevel', { get: () => 0, set: () => {}, configurable: true });
  }
}

/**
 * Nest calls no lifecycle hooks for modules that the `LazyModuleLoader` loads. So this calls `hook` when a load begins.
 * An error of `hook` fails that load.
 * @param hook gets the promise of the loaded module and all that it imports. Other modules can belong to a load that is
 * still running, or to one that has failed.
 */
export function onLazyLoad(
  loader: LazyModuleLoader,
  modules: ModulesContainer,
  hook: (loading: Promise<readonly NestModule[]>) => Promise<unknown>,
): void {
  const modulesOfLoad = (moduleRef: ModuleRef): NestModule[] => {
    const module = findModule(modules, moduleRef);
    return module ? withImports(module) : [...modules.values()];
  };
  patch(loader, 'load', async (load, ...args) => {
    const moduleRef = load(...args);
    await hook(moduleRef.then(modulesOfLoad));
    return moduleRef;
  });
}

function withImports(module: NestModule): NestModule[] {
  const found = new Set([module]);
  // The loop also visits the modules that it adds.
  for (const { imports } of found) for (const imported of imports) found.add(imported);
  return [...found];
}
