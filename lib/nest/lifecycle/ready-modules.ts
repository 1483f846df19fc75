import type { LazyModuleLoader, ModulesContainer } from '@nestjs/core';
import { onLazyLoad, type NestModule } from '../internals/container.js';
import { bindLockManagers, checkMarkers } from '../lock-explorer.js';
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
  /** The modules that came into the container during a load that failed. */
  private readonly doubtful = new WeakSet<NestModule>();
  private runningLoads = 0;

  constructor(private readonly modules: ModulesContainer) {}

  get all(): NestModule[] {
    return [...(this.ready ?? this.modules.values())];
  }

  /** Must be called before the first hook, which can already call a locked method, or load a module. */
  start(loader: LazyModuleLoader): void {
    // Nest 10 and 11 initialize a microservice twice.
    if (this.ready) return;
    bindLockManagers(this.modules, this.all);
    checkMarkers(this.all);
    this.ready = new Set(this.all);
    onLazyLoad(loader, this.modules, (loading) => this.follow(loading));
  }

  /**
   * Adds the modules of loads that have begun before `start`, as in a constructor. They can be told from the modules of
   * other loads only while none of those is running.
   */
  async addEarlyLoads(): Promise<void> {
    if (this.runningLoads > 0) return;
    const early = this.unready.filter((module) => !this.doubtful.has(module));
    if (early.length > 0) await this.add(early);
  }

  private get unready(): NestModule[] {
    return [...this.modules.values()].filter((module) => this.ready?.has(module) === false);
  }

  private async follow(loading: Promise<readonly NestModule[]>): Promise<void> {
    const earlier = new Set(this.unready);
    this.runningLoads++;
    try {
      await this.add(await loading);
    } catch (error) {
      for (const module of this.unready) if (!earlier.has(module)) this.doubtful.add(module);
      throw error;
    } finally {
      this.runningLoads--;
    }
    await this.addEarlyLoads();
  }

  private add(loaded: readonly NestModule[]): Promise<unknown> {
    const ready = this.ready!;
    refuseMissingManagers(this.modules, loaded);
    // Before Nest 11.2, a load also creates new instances in the earlier modules that it imports.
    bindLockManagers(this.modules, loaded);
    const added = loaded.filter((module) => !ready.has(module));
    if (added.length > 0) checkMarkers([...ready, ...added]);
    const results = [...this.listeners].map((listener) => listener(added));
    for (const module of added) ready.add(module);
    return Promise.all(results);
  }
}
