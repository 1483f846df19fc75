import type { Use } from '../../locks/keeping/keeper.js';
import type { UnsentChanges } from '../transactions/transaction-watch.js';

interface EntityState {
  readonly isLoaded: boolean;
  readonly row: object;
  readonly isRemoved: boolean;
  /** Each changed collection, followed by its items. */
  readonly members: readonly object[];
}

/** The changes that an entity manager of MikroORM writes with its next flush. */
export class EntityChanges implements UnsentChanges {
  constructor(private readonly em: any) {}

  read(): Use {
    if (this.#unitOfWork.getPersistStack().size > 0) return 'written';
    // Work can have changed an entity that its caller has loaded.
    return hasEntities(this.em) ? 'unknown' : 'unused';
  }

  /** Nothing shows which code has changed an entity, so a change by parallel code counts too. */
  watch(): () => boolean {
    const before = new Map(this.#entities.map((entity) => [entity, this.#stateOf(entity)]));
    const hasChanged = (entity: any): boolean => {
      const [earlier, now] = [before.get(entity), this.#stateOf(entity)];
      if (now.isRemoved !== (earlier?.isRemoved ?? false)) return true;
      if (now.members.length > 0 && !isSameList(now.members, earlier?.members ?? [])) return true;
      // An entity that was loaded meanwhile is compared with its row. A new one has none.
      const row = earlier?.isLoaded === now.isLoaded ? earlier.row : entity.__helper.__originalEntityData;
      return row
        ? Object.keys(this.#comparator.diffEntities(entity.constructor, row, now.row)).length > 0
        : now.isLoaded;
    };
    return () => this.#entities.some(hasChanged);
  }

  get #unitOfWork(): any {
    return this.em.getUnitOfWork(false);
  }

  get #comparator(): any {
    return this.em.getComparator();
  }

  get #entities(): object[] {
    const unitOfWork = this.#unitOfWork;
    return [...unitOfWork.getIdentityMap().values(), ...unitOfWork.getPersistStack(), ...unitOfWork.getRemoveStack()];
  }

  #stateOf(entity: any): EntityState {
    const collections = entity.__meta.relations
      .map(({ name }: any) => entity[name])
      .filter((each: any) => each?.isDirty?.());
    return {
      isLoaded: entity.__helper.__initialized,
      row: this.#comparator.prepareEntity(entity),
      isRemoved: this.#unitOfWork.getRemoveStack().has(entity),
      members: collections.flatMap((collection: any) => [collection, ...collection.getItems(false)]),
    };
  }
}

export function hasEntities(em: any): boolean {
  return em.getUnitOfWork(false).getIdentityMap().keys().length > 0;
}

function isSameList(one: readonly object[], other: readonly object[]): boolean {
  return one.length === other.length && one.every((each, index) => each === other[index]);
}
