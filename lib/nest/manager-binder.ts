import { Inject, Injectable } from '@nestjs/common';
import { LazyModuleLoader, ModulesContainer } from '@nestjs/core';
import { afterLazyLoad, type NestModule } from './internals/container.js';
import { bindLockManagers } from './lock-explorer.js';
import { refuseMissingManagers } from './manager-injection.js';

/**
 * Gives lock managers to all instances before their hooks can call a locked method. The hook of a lock module is too late
 * for that, because Nest can start other modules before it.
 */
@Injectable()
export class ManagerBinder {
  private readonly boundModules = new WeakSet<NestModule>();

  constructor(
    @Inject(ModulesContainer) private readonly modules: ModulesContainer,
    @Inject(LazyModuleLoader) private readonly lazyModules: LazyModuleLoader,
  ) {}

  onModuleInit(): void {
    this.bindNewModules();
    afterLazyLoad(this.lazyModules, async () => this.bindNewModules());
  }

  private bindNewModules(): void {
    const modules = [...this.modules.values()].filter((module) => !this.boundModules.has(module));
    for (const module of modules) this.boundModules.add(module);
    // Nest 12 creates no instance of a request-scoped class at startup.
    refuseMissingManagers(this.modules);
    bindLockManagers(modules);
  }
}
