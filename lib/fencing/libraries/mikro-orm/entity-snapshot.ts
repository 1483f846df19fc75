import { isDate } from 'node:util/types';
import { assign, isCollection, isEntity, isToOne, propertiesOf } from './entities.js';

/** The entities of an entity manager before the work. After a rollback, MikroORM would keep the changes, and save them later. */
export class EntitySnapshot {
  readonly #entities: Set<any>;
  readonly #seen = new Set<object>();
  /** Collections come first, because they also change their items. */
  readonly #collectionRestorers: (() => void)[] = [];
  readonly #restorers: (() => void)[] = [];

  /** @param em the entity manager of the transaction, which shares the entities of `parent` */
  constructor(
    private readonly parent: any,
    private readonly em: any,
  ) {
    this.#entities = new Set(em.getUnitOfWork(false).getIdentityMap());
    for (const entity of this.#entities) this.#rememberEntity(entity);
    // The work can also schedule changes in the parent.
    const unitOfWork = parent.getUnitOfWork(false);
    const stacks = [unitOfWork.getPersistStack(), unitOfWork.getRemoveStack(), unitOfWork.getOrphanRemoveStack()];
    if (this.#entities.size > 0) for (const stack of stacks) this.#rememberSet(stack);
  }

  restore(): void {
    const identityMap = this.parent.getUnitOfWork(false).getIdentityMap();
    const inParent = new Set(identityMap);
    // MikroORM passes the entities of the work to the parent before it commits, which can still fail.
    for (const entity of this.em.getUnitOfWork(false).getIdentityMap()) {
      if (inParent.has(entity) && !this.#entities.has(entity)) identityMap.delete(entity);
    }
    // A flush in the work takes deleted entities from the parent.
    for (const entity of this.#entities) identityMap.store(entity);
    for (const restore of [...this.#collectionRestorers, ...this.#restorers]) restore();
  }

  #rememberEntity(entity: any): void {
    const helper = entity.__helper;
    const { __em, __initialized, __managed, __onLoadFired, __originalEntityData } = helper;
    const original = __originalEntityData && { ...__originalEntityData };
    this.#restorers.push(() => {
      Object.assign(helper, { __em, __initialized, __managed, __onLoadFired, __originalEntityData: original });
    });
    this.#rememberSet(helper.__loadedProperties);
    for (const property of propertiesOf(entity)) {
      if (property.getter && !property.setter) continue;
      const { name } = property;
      const value = entity[name];
      if (isCollection(property)) this.#rememberCollection(entity, name);
      else this.#restorers.push(() => entity[name] === value || assign(entity, name, value));
      if (isCollection(property) || isToOne(property)) continue;
      if (property.ref && value) this.#rememberLazyValue(value);
      else this.#rememberContent(value);
    }
  }

  #rememberCollection(entity: any, name: string): void {
    const collection = entity[name];
    if (!collection) return;
    const items: unknown[] = collection.getItems(false);
    const wasInitialized = collection.isInitialized();
    const wasDirty = collection.isDirty();
    const wasPartial = collection.isPartial?.();
    const saved: unknown[] = collection.getSnapshot() ?? [];
    this.#collectionRestorers.push(() => {
      const now: unknown[] = collection.getItems(false);
      const hasSameItems = now.length === items.length && now.every((item, index) => item === items[index]);
      const hasSameState = collection.isInitialized() === wasInitialized && collection.isDirty() === wasDirty;
      if (hasSameItems && hasSameState && entity[name] === collection) return;
      entity[name] = collection;
      if (!wasInitialized) {
        entity[name] = new collection.constructor(entity, undefined, false);
        if (wasDirty) entity[name].add(items);
      } else if (wasDirty) {
        collection.hydrate(saved, true, wasPartial);
        collection.set(items);
      } else {
        collection.hydrate(items, true, wasPartial);
      }
    });
  }

  #rememberLazyValue(reference: any): void {
    const value: unknown = reference.unwrap();
    this.#restorers.push(() => reference.unwrap() === value || reference.set(value));
    this.#rememberContent(value);
  }

  #rememberSet(set: Set<unknown>): void {
    const items = [...set];
    this.#restorers.push(() => {
      set.clear();
      for (const item of items) set.add(item);
    });
  }

  /** The work can change a date, a JSON value or an embeddable in place. */
  #rememberContent(value: any): void {
    if (typeof value !== 'object' || value === null || ArrayBuffer.isView(value) || this.#seen.has(value)) return;
    if (isEntity(value)) return;
    this.#seen.add(value);
    if (isDate(value)) {
      const time = value.getTime();
      this.#restorers.push(() => value.setTime(time));
      return;
    }
    const content: Record<string, unknown> = { ...value };
    const length: unknown = value.length;
    this.#restorers.push(() => {
      for (const key of Object.keys(value)) if (!Object.hasOwn(content, key)) Reflect.deleteProperty(value, key);
      for (const [key, each] of Object.entries(content)) if (value[key] !== each) Reflect.set(value, key, each);
      if (Array.isArray(value)) Reflect.set(value, 'length', length);
    });
    for (const each of Object.values(content)) this.#rememberContent(each);
  }
}
