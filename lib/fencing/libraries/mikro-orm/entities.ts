import { hasMethods } from '../../fence.js';

/** Returns the properties of an entity, without the columns of its embeddables. */
export function propertiesOf(entity: any): any[] {
  return entity.__helper.__meta.props.filter((property: any) => !property.embedded);
}

export function isCollection({ kind }: any): boolean {
  return kind === '1:m' || kind === 'm:n';
}

export function isToOne({ kind }: any): boolean {
  return kind === 'm:1' || kind === '1:1';
}

export function isLazyReference({ kind, ref }: any): boolean {
  return Boolean(ref) && kind === 'scalar';
}

/** Returns the items of a loaded collection without its unsaved additions, or undefined if it has unsaved removals. */
export function savedItems(collection: any): any[] | undefined {
  if (!collection.isDirty()) return collection.getItems(false);
  const saved: any[] | undefined = collection.getSnapshot();
  return saved?.every((item) => collection.contains(item, false)) ? saved : undefined;
}

/** Replaces what `savedItems` returns, and keeps the unsaved additions. */
export function setSavedItems(collection: any, items: readonly any[]): void {
  const saved = new Set(savedItems(collection));
  const added = collection.getItems(false).filter((item: any) => !saved.has(item));
  collection.hydrate(items, true, collection.isPartial?.());
  if (added.length > 0) collection.add(added);
}

/** Returns the entity in a `Reference`, or `value` itself. */
export function unwrap(value: any): any {
  return value?.__helper?.entity ?? value;
}

/** Also true for a `Reference` to one. */
export function isEntity(value: any): boolean {
  const meta = value?.__helper?.__meta;
  return meta !== undefined && !meta.embeddable;
}

/** Identifies an entity and its copies. */
export function idOf(entity: any): string {
  const { __meta: meta, __schema: schema } = entity.__helper;
  return JSON.stringify([
    meta.root.className,
    meta.schema === '*' && schema,
    entity.__helper.getSerializedPrimaryKey(),
  ]);
}

/** Sets a property without its setter, which would also change the other side of a relation, and could delete orphans. */
export function assign(entity: any, name: string, value: unknown): void {
  const { __data: data } = entity.__helper;
  (name in data ? data : entity)[name] = value;
}

/** Returns the columns in which an entity differs from what it has last read or saved. */
export function changedColumns(em: any, entity: any, current = entity): Set<string> {
  const { __meta: meta, __originalEntityData: original = {} } = entity.__helper;
  const comparator = em.getComparator();
  // Version 7 identifies a type by its class, and version 6 by its name.
  const type = 'uniqueName' in meta ? meta.class : meta.className;
  return new Set(Object.keys(comparator.diffEntities(type, original, comparator.prepareEntity(current))));
}

/** Whether the private members with which the guard updates loaded entities agree with the public methods for them. */
export function knowsEntities(em: any): boolean {
  const unitOfWork = em.getUnitOfWork(false);
  for (const entity of unitOfWork.getIdentityMap()) {
    const original: unknown = unitOfWork.getOriginalEntityData?.(entity);
    if (!original) continue;
    const helper = entity.__helper;
    // Not each version has each public method: `isManaged` came with 6.0.2.
    const agrees = (value: unknown, method: string): boolean =>
      !hasMethods(helper, method) || value === helper[method]();
    return (
      helper?.__originalEntityData === original &&
      agrees(helper.__initialized, 'isInitialized') &&
      agrees(Boolean(helper.__managed), 'isManaged') &&
      agrees(helper.__schema, 'getSchema') &&
      ['__em', '__meta', '__data', '__loadedProperties'].every((name) => name in helper) &&
      hasMethods(em, 'lockAndPopulate') &&
      hasMethods(em.entityLoader ?? em.getEntityLoader?.(), 'populate', 'filterCollections', 'populateField')
    );
  }
  return true;
}
