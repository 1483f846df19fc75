import type { LazyModuleLoader, ModulesContainer } from '@nestjs/core';
import { afterLazyLoad, type NestModule } from '../internals/container.js';
import { bindLockManagers } from '../lock-explorer.js';
import { refuseMissingManagers } from '../manager-injection.js';

/**
 * Knows the modules whose locked methods can be called: those of the start, and those of each lazy load that has
 * succeeded. The container also has the modules of loads that are still running, or have failed.
 */
export class ReadyModules {
  /**
   * Each gets the new modules of a lazy load, and throws at once for a misuse. That fails each load of these modules,
   * and no other one.
   */
  readonly listeners = new Set<(added: readonly NestModule[]) => unknown>();
  private ready: Set<NestModule> | undefined;

  constructor(private readonly modules: ModulesContainer) {}

  get all(): NestModule[] {
    return [...(this.ready ?? this.modules.values())];
  }

  /** Must be called before the first hook, which can already call a locked method, or load a module. */
  start(loader: LazyModuleLoader): void {
    // Nest 10 and 11 initialize a microservice twice.
    if (this.ready) return;
    bindLockManagers(this.modules, this.all);
    const ready = (this.ready = new Set(this.all));
    afterLazyLoad(loader, this.modules, (loaded) => {
      refuseMissingManagers(this.modules, loaded);
      // Before Nest 11.2, the load has also created new instances in the earlier modules that it imports.
      bindLockManagers(this.modules, loaded);
      const added = loaded.filter((module) => !ready.has(module));
      const results = [...this.listeners].map((listener) => listener(added));
      for (const module of added) ready.add(module);
      return Promise.all(results);
    });
  }
}
