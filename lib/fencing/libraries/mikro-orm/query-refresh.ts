import { intercept, type Interceptors } from '../../transactions/interceptors.js';
import { isEntity, isLazyReference, propertiesOf, unwrap } from './entities.js';
import type { EntityReload } from './entity-reload.js';

/**
 * Updates outdated entities and collections when the work queries them. Except for its query builder, MikroORM would take
 * them from its identity map. Reading all of them in each transaction instead would make a long job quadratic.
 */
export class QueryRefresh {
  readonly #restorers: (() => void)[] = [];

  constructor(private readonly reload: EntityReload) {}

  begin(): void {
    this.end();
    if (this.reload.outdated.size === 0) return;
    for (const em of this.reload.managers) this.#watchManager(em);
    for (const each of this.reload.outdated) {
      if (isEntity(each)) this.#watchEntity(each);
      else this.#watchCollection(each);
    }
  }

  end(): void {
    for (const restore of this.#restorers.splice(0)) restore();
  }

  /** The injected entity manager and the repositories call these methods of the transaction too. */
  #watchManager(em: any): void {
    const { reload } = this;
    this.#intercept(em, {
      // `findOne` returns this result for an entity in the identity map.
      lockAndPopulate: async (call, args) => ((await this.#exists(args[1])) ? call(args) : null),
      // A savepoint has its own entity manager with the same entities.
      fork: (call, args) => {
        const fork: object = call(args);
        if (args[0]?.clear !== false) return fork;
        reload.managers.push(fork);
        this.#watchManager(fork);
        return fork;
      },
    });
    // Each flush calls this, also an automatic one.
    this.#intercept(em.getUnitOfWork(false), {
      commit: (call, args) => reload.checkChanges(em).then(() => call(args)),
    });
    this.#intercept(em.getEntityFactory(), {
      create(call, args) {
        const entity: object = call(args);
        if (args[2]?.newEntity && !args[2].merge) reload.missing.checkCreated(entity);
        return entity;
      },
    });
    this.#intercept(em.entityLoader ?? em.getEntityLoader(), {
      // Each `find` calls this with its result.
      populate: (call, args) => reload.refresh(args[1]).then(() => call(args)),
      // This selects the owners whose collection is loaded, with the conditions of the query.
      filterCollections: (call, args) => {
        const [owners, name] = args;
        const unloaded = new Set(call(args));
        return owners.filter((owner: any) => unloaded.has(owner) || this.#needsLoad(owner[name]));
      },
      populateField: async (call, args) => {
        const [, owners, { field }] = args;
        await call(args);
        const values: any[] = owners.map((owner: any) => owner[field.split(':')[0]]);
        for (const value of values) if (this.#needsLoad(value)) reload.outdated.delete(value);
        await reload.refresh(values.flatMap((value) => value?.getItems?.(false) ?? unwrap(value)));
      },
    });
  }

  #watchEntity(entity: any): void {
    const lazyValues = propertiesOf(entity).flatMap((property) =>
      isLazyReference(property) ? entity[property.name] : [],
    );
    for (const reference of [entity.__helper.__reference, ...lazyValues]) {
      this.#intercept(reference, { load: async (call, args) => ((await this.#exists(entity)) ? call(args) : null) });
    }
  }

  #watchCollection(collection: any): void {
    this.#intercept(collection, {
      load: (call, args) =>
        this.#needsLoad(collection) ? collection.init({ refresh: false, ...args[0] }) : call(args),
      loadCount: (call, args) => call(this.#needsLoad(collection) ? [{ ...args[0], refresh: true }] : args),
    });
  }

  /** Loading would drop the unsaved changes of a collection. */
  #needsLoad(value: any): boolean {
    return this.reload.outdated.has(value) && !isEntity(value) && !value.isDirty();
  }

  async #exists(entity: any): Promise<boolean> {
    if (!this.reload.outdated.has(entity)) return true;
    await this.reload.refresh([entity]);
    return entity.__helper.__managed && !this.reload.missing.has(entity);
  }

  #intercept(target: unknown, interceptors: Interceptors): void {
    this.#restorers.push(intercept(target, interceptors));
  }
}
