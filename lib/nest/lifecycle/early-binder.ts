import { Inject, Injectable } from '@nestjs/common';
import { LazyModuleLoader, ModulesContainer } from '@nestjs/core';
import { afterLazyLoad, type InstanceWrapper } from '../internals/container.js';
import { bindLockManagers } from '../lock-explorer.js';

/**
 * Gives lock managers to the existing instances of `useFactory` and `useValue`, because Nest can call their hooks before
 * that of the lock module. The lock module binds all other providers.
 */
@Injectable()
export class EarlyBinder {
  private readonly bound = new WeakSet<InstanceWrapper>();

  constructor(
    @Inject(ModulesContainer) private readonly modules: ModulesContainer,
    @Inject(LazyModuleLoader) private readonly lazyModules: LazyModuleLoader,
  ) {}

  onModuleInit(): void {
    this.bindNewInstances();
    afterLazyLoad(this.lazyModules, async () => this.bindNewInstances());
  }

  private bindNewInstances(): void {
    bindLockManagers(this.modules.values(), (wrapper) => {
      if (!wrapper.isNotMetatype || this.bound.has(wrapper)) return false;
      // The factory of a lazy module may still be running.
      if (!wrapper.isTransient && !wrapper.instance) return false;
      this.bound.add(wrapper);
      return true;
    });
  }
}
