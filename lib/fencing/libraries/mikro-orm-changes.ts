import { hasMethods } from '../../common/has-methods.js';
import type { Use } from '../../locks/keeping/keeper.js';
import type { UnsentChanges } from '../transactions/transaction-watch.js';

/** A comparison costs time for each entity, and an import can make a locked call for each of thousands. */
const MOST_COMPARED_ENTITIES = 200;

interface EntityState {
  readonly isLoaded: boolean;
  readonly row: object;
  readonly isRemoved: boolean;
  /** What the row doesn't show: related entities, which can lack an id, and the items of changed collections. */
  readonly related: readonly unknown[];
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
  watch(): () => Use {
    const entities = this.#entities;
    if (entities.length > MOST_COMPARED_ENTITIES) return () => 'unknown';
    const before = new Map(entities.map((entity) => [entity, this.#stateOf(entity)]));
    const hasChanged = (entity: any): boolean => {
      const [earlier, now] = [before.get(entity), this.#stateOf(entity)];
      if (now.isRemoved !== (earlier?.isRemoved ?? false)) return true;
      const wasKnown = earlier?.isLoaded === now.isLoaded;
      if (wasKnown ? !isSameList(earlier.related, now.related) : hasUnsavedRelation(entity)) return true;
      // An entity that was loaded meanwhile is compared with its row. A new one has none.
      const row = wasKnown ? earlier.row : entity.__helper.__originalEntityData;
      return row
        ? Object.keys(this.#comparator.diffEntities(entity.constructor, row, now.row)).length > 0
        : now.isLoaded;
    };
    return () => (this.#entities.some(hasChanged) ? 'written' : 'unused');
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
    return {
      isLoaded: entity.__helper.__initialized,
      row: this.#comparator.prepareEntity(entity),
      isRemoved: this.#unitOfWork.getRemoveStack().has(entity),
      related: relationsOf(entity).flatMap((each) =>
        isChangedCollection(each) ? ['changed', ...each.getItems(false)] : [each],
      ),
    };
  }
}

function relationsOf(entity: any): any[] {
  return entity.__meta.relations.map(({ name }: any) => entity[name]);
}

function isChangedCollection(relation: any): boolean {
  return hasMethods(relation, 'isDirty', 'getItems') && relation.isDirty();
}

function hasUnsavedRelation(entity: object): boolean {
  return relationsOf(entity).some((each) => isChangedCollection(each) || each?.__helper?.hasPrimaryKey() === false);
}

export function hasEntities(em: any): boolean {
  return em.getUnitOfWork(false).getIdentityMap().keys().length > 0;
}

function isSameList(one: readonly unknown[], other: readonly unknown[]): boolean {
  return one.length === other.length && one.every((each, index) => each === other[index]);
}
