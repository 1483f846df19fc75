import { isDeepStrictEqual } from 'node:util';
import { LockOptionsError } from '../../../common/errors.js';
import {
  assign,
  changedColumns,
  idOf,
  isCollection,
  isEntity,
  isLazyReference,
  isToOne,
  propertiesOf,
  savedItems,
  setSavedItems,
  unwrap,
} from './entities.js';
import { refersTo, unsafeChange, warnOfUnreadRows, type MissingRows } from './missing-rows.js';
import type { RowSecurity } from './row-security.js';
import type { UncertainCollections } from './uncertain-collections.js';

/** How many entities one query reads again. Databases limit the number of parameters. */
const BATCH = 500;
/** A query must not save earlier changes, and must find each entity that the application has found with any filters. */
const QUERY = { filters: false, cache: false, flushMode: 'commit' };

/** Entities with changes from before a call that has failed. */
const leftByFailedCalls = new WeakSet<object>();

/** Why an entity is read again. Only before a query has the callback had the chance to name its tenant. */
type Occasion = 'claim' | 'query';

/** Entities that are read again with the same query. */
interface Group {
  readonly meta: any;
  readonly schema: string | undefined;
  readonly fields: readonly string[];
  readonly entities: any[];
}

/**
 * Updates the entities that were loaded before the claim, because an earlier holder may have changed them since. It
 * reads copies, and takes over only what differs. So an entity whose row is unchanged stays exactly as it is.
 * Clearing the identity map instead would drop all changes that the work makes to the entities.
 */
export class EntityReload {
  /** Entities and collections that must be read again if the work queries them. */
  readonly outdated = new Set<any>();
  /** The entity manager of the transaction, and those of its savepoints. */
  readonly managers: any[];
  /** Entities whose row has changed or is gone. */
  readonly #changed = new Set<object>();
  /** Entities that stay outdated, because a later query may see the target of one of their relations. */
  readonly #withUnreadRelation = new Set<object>();
  /** Each function gives a relation the rows back that count as deleted only because a tenant is named. */
  readonly #assumedDeletions: (() => void)[] = [];
  /** Entities that a loaded relation has gained. */
  readonly #toLoad = new Set<any>();

  /** @param em the entity manager of the transaction, which shares the entities of `parent` */
  constructor(
    private readonly parent: any,
    private readonly em: any,
    private readonly uncertain: UncertainCollections,
    readonly missing: MissingRows,
    private readonly security: RowSecurity,
  ) {
    this.managers = [em];
  }

  /** Updates all entities and collections now. */
  async run(): Promise<void> {
    this.uncertain.rows.clear();
    this.#changed.clear();
    const members = new Map<object, any[]>();
    const entities = this.#loadedEntities(this.em);
    // Deleting an entity also takes it out of its collections.
    for (const collection of entities.flatMap(loadedCollections)) members.set(collection, savedItems(collection)!);
    const groups = toGroups(entities);
    const copies = await this.#readCopies(groups);
    this.outdated.clear();
    for (const [entity, copy] of copies) if (copy) await this.#update(entity, copy, 'claim');
    const deleted: object[] = [];
    for (const entity of entities.filter((each) => !copies.get(each))) {
      this.#noteMissing(entity);
      if (!(await this.security.appliesTo(entity.__helper.__meta.tableName))) deleted.push(entity);
    }
    for (const { meta, entities: owners } of groups) {
      const existing = owners.filter((owner) => copies.get(owner));
      for (const { name } of meta.props.filter(isCollection)) {
        const withCollection = existing.filter((owner) => members.has(owner[name]));
        await this.#updateCollections(withCollection, name, copies, members);
      }
    }
    this.missing.forget(deleted, [...this.managers, this.parent]);
    const kept = entities.find((entity) => !copies.get(entity) && entity.__helper.__managed);
    if (kept) warnOfUnreadRows(kept);
    // MikroORM adds each loaded item to the collection of its owner.
    this.uncertain.begin();
    await this.#loadGainedEntities();
    this.uncertain.end();
  }

  get hasAssumedDeletions(): boolean {
    return this.#assumedDeletions.length > 0;
  }

  undoAssumedDeletions(): void {
    for (const undo of this.#assumedDeletions) undo();
  }

  /** Leaves the update of each entity and collection to the queries of the work. */
  postpone(): void {
    for (const entity of this.#loadedEntities(this.em)) {
      for (const each of [entity, ...collectionsOf(entity)]) this.outdated.add(each);
    }
  }

  /** Updates the outdated ones of these entities, without their collections. */
  async refresh(values: readonly any[]): Promise<void> {
    const entities = [...new Set(values)].filter((value) => this.outdated.has(value) && value.__helper.__managed);
    if (entities.length === 0) return;
    const deleted = new Set<object>();
    for (const [entity, copy] of await this.#readCopies(toGroups(entities))) {
      // A parallel query may have been faster.
      if (!this.outdated.has(entity)) continue;
      if (copy) {
        await this.#update(entity, copy, 'query');
        if (!this.#withUnreadRelation.has(entity)) this.outdated.delete(entity);
      } else {
        this.#noteMissing(entity);
        deleted.add(entity);
      }
    }
    if (deleted.size > 0) {
      // The entities that referred to a deleted row have changed too.
      const referrers = [...this.outdated].filter((each) => isEntity(each) && refersTo(each, deleted));
      await this.refresh(referrers.filter((each) => !this.missing.has(each)));
      this.missing.forget([...deleted], [...this.managers, this.parent]);
    }
    await this.#loadGainedEntities();
  }

  /** Reads the missing rows that a flush of `em` would update, because the work may have made them visible. */
  async checkChanges(em: any): Promise<void> {
    const removed: Set<object> = em.getUnitOfWork(false).getRemoveStack();
    const changed = this.#loadedEntities(em).filter(
      (entity) => this.missing.has(entity) && !removed.has(entity) && this.missing.hasChanges(entity),
    );
    await this.refresh(changed);
    const withoutRow = changed.find((entity) => this.missing.has(entity));
    if (withoutRow) throw unsafeChange(withoutRow);
  }

  /** Remembers the changes that the failed call would have saved, although the application has made them before it. */
  noteFailure(): void {
    for (const entity of this.#loadedEntities(this.parent)) {
      if (changedColumns(this.em, entity).size > 0) leftByFailedCalls.add(entity);
    }
  }

  #loadedEntities(em: any): any[] {
    const entities: any[] = [...em.getUnitOfWork(false).getIdentityMap()];
    // A new entity with a key is in the identity map before it has a row.
    return entities.filter(({ __helper: helper }) => helper.__initialized && helper.__originalEntityData);
  }

  /** Returns a copy of each entity, or undefined if its row is gone. */
  async #readCopies(groups: readonly Group[]): Promise<Map<any, any>> {
    const copies = new Map<any, any>();
    for (const group of groups) {
      const found = new Map((await this.#find(this.#createReader(), group)).map((copy) => [idOf(copy), copy]));
      for (const entity of group.entities) copies.set(entity, found.get(idOf(entity)));
    }
    return copies;
  }

  async #loadGainedEntities(): Promise<void> {
    const groups = toGroups([...this.#toLoad].filter((entity) => !entity.__helper.__initialized));
    this.#toLoad.clear();
    for (const group of groups) await this.#find(this.em, { ...group, fields: [] });
  }

  #createReader(): any {
    return this.em.fork({ keepTransactionContext: true, disableContextResolution: true });
  }

  #find(em: any, { meta, schema, fields, entities }: Group): Promise<any[]> {
    const keyOf = (entity: any): object =>
      Object.fromEntries(meta.primaryKeys.map((name: string) => [name, keyValue(entity[name])]));
    const options = { ...QUERY, schema, ...(fields.length > 0 && { fields, populate: false }) };
    return em.find(meta.class ?? meta.className, { $or: entities.map(keyOf) }, options);
  }

  async #update(entity: any, copy: any, occasion: Occasion): Promise<void> {
    const { __meta: meta, __originalEntityData: original } = entity.__helper;
    this.missing.noteFound(entity, copy);
    this.#withUnreadRelation.delete(entity);
    const unsaved = changedColumns(this.em, entity);
    if (unsaved.size === 0) leftByFailedCalls.delete(entity);
    if (leftByFailedCalls.has(entity) && [...changedColumns(this.em, entity, copy)].some((name) => unsaved.has(name))) {
      throw overwritesLaterChange(meta.className);
    }
    // MikroORM itself refuses to save a change that rests on an older version.
    if (unsaved.size > 0 && (meta.versionProperty || meta.concurrencyCheckKeys?.size > 0)) return;
    let isChanged = false;
    for (const property of loadedProperties(entity)) {
      if (property.primary || unsaved.has(property.name)) continue;
      const hasUpdated =
        isToOne(property) && !property.mapToPk
          ? await this.#updateRelation(entity, copy, property, occasion)
          : updateValue(entity, copy, property, unsaved);
      isChanged ||= hasUpdated;
    }
    if (!isChanged) return;
    this.#changed.add(entity);
    const current = this.em.getComparator().prepareEntity(entity);
    for (const name of changedColumns(this.em, entity)) if (!unsaved.has(name)) original[name] = current[name];
  }

  async #updateRelation(entity: any, copy: any, property: any, occasion: Occasion): Promise<boolean> {
    const { name, ref, mappedBy, targetMeta } = property;
    const [before, now] = [unwrap(entity[name]), unwrap(copy[name])];
    if ((before ? idOf(before) : undefined) === (now ? idOf(now) : undefined)) return false;
    // The key of an inverse relation is in the row of its target.
    if (!now && mappedBy && (await this.security.appliesTo(targetMeta.tableName))) {
      warnOfUnreadRows(entity);
      this.#withUnreadRelation.add(entity);
      this.outdated.add(entity);
      const isDeleted =
        occasion === 'claim'
          ? await this.security.showsRowsOf(entity, [targetMeta.tableName])
          : !(await this.security.lacksTenant(targetMeta.tableName));
      if (!isDeleted) return false;
      const value: unknown = entity[name];
      this.#assumedDeletions.push(() => assign(entity, name, entity[name] ?? value));
    }
    // A relation is also empty if a filter hides its target.
    if (!before && !(await this.#passesFilters(now))) return false;
    const target = now && this.#toOwnEntity(now);
    if (target && (before?.__helper.__initialized ?? true)) this.#toLoad.add(target);
    assign(entity, name, target && ref ? target.__helper.toReference() : target);
    return true;
  }

  async #passesFilters(copy: any): Promise<boolean> {
    const { __meta: meta, __schema: schema } = copy.__helper;
    const count = this.#createReader().count(meta.class, copy.__helper.getPrimaryKey(), { schema, cache: false });
    // A filter throws if only single queries of the application give its parameters.
    return (await count.catch(() => 1)) > 0;
  }

  #toOwnEntity(copy: any): any {
    const { __meta: meta, __schema: schema } = copy.__helper;
    return this.em.getReference(meta.class, copy.__helper.getPrimaryKey(), { schema });
  }

  /** It stays outdated, so that each query of the work looks for its row again. */
  #noteMissing(entity: any): void {
    this.missing.noteMissing(entity);
    this.#changed.add(entity);
    for (const each of [entity, ...collectionsOf(entity)]) this.outdated.add(each);
  }

  /** MikroORM doesn't remember with which filters and conditions it has loaded a collection. */
  async #updateCollections(
    owners: any[],
    name: string,
    copies: Map<any, any>,
    members: Map<object, any[]>,
  ): Promise<void> {
    if (owners.length === 0) return;
    const read = async (options: object): Promise<any[][]> => {
      const ownerCopies = owners.map((owner) => copies.get(owner));
      const schema = owners[0].__helper.__schema;
      await ownerCopies[0].__helper.__em.populate(ownerCopies, [name], { ...options, schema, refresh: true });
      return ownerCopies.map((copy) => copy[name].getItems(false));
    };
    const unfiltered = await read(QUERY);
    // A filter throws if only single queries of the application give its parameters.
    const filtered = await read({ cache: false }).catch(() => undefined);
    for (const [index, owner] of owners.entries()) {
      const collection = owner[name];
      const before = members.get(collection)!;
      const [allIds, visibleIds] = [unfiltered[index]!, filtered?.[index] ?? []].map((each) => new Set(each.map(idOf)));
      const lostItems = before.filter((item) => !allIds!.has(idOf(item)));
      const securedTables = await this.#findSecuredTablesOf(lostItems, collection.property);
      if (securedTables.length > 0) {
        warnOfUnreadRows(owner);
        this.outdated.add(collection);
        if (!(await this.security.showsRowsOf(owner, securedTables))) {
          this.uncertain.rows.set(collection, undefined);
          continue;
        }
        this.#assumedDeletions.push(() => restoreItems(collection, before, lostItems));
      }
      const isHidden = (item: any): boolean => allIds!.has(idOf(item)) && !visibleIds!.has(idOf(item));
      const wasFiltered = filtered && !before.some((item) => isHidden(item) && !this.#changed.has(item));
      const rows = wasFiltered ? filtered[index]! : unfiltered[index]!;
      // A condition of the property itself also makes the copy partial.
      const hasCondition = !filtered || (collection.isPartial?.() && !copies.get(owner)[name].isPartial());
      this.#updateCollection(collection, before, rows, hasCondition, isHidden);
    }
  }

  /** Returns the tables whose row-level security can be the reason why the database lacks these items of a collection. */
  async #findSecuredTablesOf(items: any[], { targetMeta, pivotTable }: any): Promise<string[]> {
    if (items.length === 0) return [];
    // An item that is only a reference has not been read again.
    const lacksRow = items.some((item) => this.missing.has(item) || !item.__helper.__initialized);
    const tables: string[] = [];
    if (lacksRow && (await this.security.appliesTo(targetMeta.tableName))) tables.push(targetMeta.tableName);
    if (await this.security.appliesTo(pivotTable)) tables.push(pivotTable);
    return tables;
  }

  /** @param rows copies of the items that the collection has now, unless the application has loaded it with a condition */
  #updateCollection(
    collection: any,
    before: any[],
    rows: any[],
    hasCondition: boolean,
    isHidden: (row: any) => boolean,
  ): void {
    const [idsBefore, idsNow] = [new Set(before.map(idOf)), new Set(rows.map(idOf))];
    const remaining = before.filter((item) => idsNow.has(idOf(item)));
    if (remaining.length < before.length) setSavedItems(collection, remaining);
    const furtherRows = rows.filter((row) => !idsBefore.has(idOf(row)));
    if (furtherRows.length === 0) return;
    this.outdated.add(collection);
    const hasOtherWriter =
      remaining.length < before.length || [collection.owner, ...before].some((each) => this.#changed.has(each));
    if (hasCondition || (!hasOtherWriter && furtherRows.some(isHidden))) {
      this.uncertain.rows.set(collection, undefined);
      return;
    }
    const all = rows.map((row) => this.#toOwnEntity(row));
    const further = new Set(all.filter((item) => !idsBefore.has(idOf(item))));
    for (const item of further) this.#toLoad.add(item);
    this.uncertain.rows.set(collection, { all, further });
  }
}

/** Puts `lostItems` back, in the order of `before`. */
function restoreItems(collection: any, before: readonly any[], lostItems: readonly any[]): void {
  const saved = savedItems(collection);
  if (!saved) return;
  const items = new Set([...saved, ...lostItems]);
  setSavedItems(collection, [...new Set([...before.filter((item) => items.has(item)), ...saved])]);
}

function keyValue(value: any): unknown {
  return unwrap(value)?.__helper ? unwrap(value).__helper.getPrimaryKey() : value;
}

/** A partial load and lazy properties leave some out. */
function loadedProperties(entity: any): any[] {
  const isLoaded = ({ name, ref, kind }: any): boolean =>
    ref && kind === 'scalar'
      ? entity[name]?.isInitialized()
      : entity[name] !== undefined || entity.__helper.__loadedProperties.has(name);
  const isStored = ({ persist, formula }: any): boolean => persist !== false || formula !== undefined;
  return propertiesOf(entity).filter((property) => !isCollection(property) && isStored(property) && isLoaded(property));
}

function collectionsOf(entity: any): any[] {
  return propertiesOf(entity).flatMap((property) => (isCollection(property) ? (entity[property.name] ?? []) : []));
}

/** A collection with unsaved removals is left as it is. */
function loadedCollections(entity: any): any[] {
  return collectionsOf(entity).filter((collection) => collection.isInitialized() && savedItems(collection));
}

/** Returns whether the value has changed. `holder` is an entity or an embeddable. */
function updateValue(holder: any, copy: any, property: any, unsaved: Set<string>): boolean {
  const name = property.embedded?.[1] ?? property.name;
  const isLazy = isLazyReference(property);
  const [before, now] = [holder[name], copy[name]].map((value) => (isLazy ? value?.unwrap() : value));
  if (property.kind === 'embedded' && !property.object && before && now) {
    // Each of its properties has a column, and can be unloaded or unsaved on its own.
    const columns = Object.values<any>(property.embeddedProps).filter(
      (column) => before[column.embedded[1]] !== undefined && !unsaved.has(column.name) && !isToOne(column),
    );
    return columns.filter((column) => updateValue(before, now, column, unsaved)).length > 0;
  }
  if (isDeepStrictEqual(before ?? null, now ?? null)) return false;
  if (isLazy) holder[name].set(now);
  else if (isEntity(holder)) assign(holder, name, now);
  else holder[name] = now;
  return true;
}

function toGroups(entities: readonly any[]): Group[] {
  const groups: Group[] = [];
  const openGroups = new Map<string, Group>();
  for (const entity of entities) {
    const { __meta: meta, __schema: schema } = entity.__helper;
    const fields = loadedProperties(entity).map(({ name }): string => name);
    const id = JSON.stringify([meta.className, schema, fields]);
    let group = openGroups.get(id);
    if (!group || group.entities.length === BATCH) {
      group = { meta, schema, fields, entities: [] };
      groups.push(group);
      openGroups.set(id, group);
    }
    group.entities.push(entity);
  }
  return groups;
}

function overwritesLaterChange(type: string): LockOptionsError {
  const remedy =
    'it has a change from before a call that has failed, and saving it would overwrite a later write. Nothing was saved. ' +
    'Call `em.refresh(entity)` after a failed call, and change entities only in the work.';
  return new LockOptionsError('entity', type, remedy);
}
